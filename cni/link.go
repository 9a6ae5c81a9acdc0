package cni

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"slices"
	"strconv"

	"github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni/internal/uplink"
	"github.com/holdfast-ipam/holdfast/cni/sriov"
)

// parentNameWithVLAN returns the value for [AddRequest.Link]: the master or bridge, with its VLAN ID if it
// has one.
func (c *networkConfig) parentNameWithVLAN() string {
	var name string
	noName := json.Unmarshal(c.Master, &name) != nil && json.Unmarshal(c.Bridge, &name) != nil
	if noName || name == "" {
		return ""
	}
	var vlan int
	noVLAN := json.Unmarshal(c.VLAN, &vlan) != nil && json.Unmarshal(c.VLANID, &vlan) != nil
	if noVLAN || vlan == 0 {
		return name
	}
	return name + "." + strconv.Itoa(vlan)
}

// requiredMaster returns the value for [DelRequest.Master].
func (c *networkConfig) requiredMaster() (name string) {
	if string(c.LinkInContainer) != "true" && string(c.MasterIsCreated) != "true" {
		_ = json.Unmarshal(c.Master, &name) // A value of another type names no interface.
	}
	return name
}

// checkUplink returns an [*Error] if the node's link beneath the pod's interface leads nowhere.
func checkUplink(ctx context.Context, network *uplink.Network, answer *AddResult) error {
	isGateway := func(addr netip.Addr) bool {
		return slices.ContainsFunc(answer.Addresses, func(a Address) bool { return a.Gateway == addr }) ||
			slices.ContainsFunc(answer.Routes, func(r Route) bool { return r.Gateway == addr })
	}
	fault := network.Check(ctx, func() bool { return answer.LinkDetection }, isGateway)
	if fault == nil {
		return nil
	}
	return &Error{Code: types.ErrTryAgainLater, Message: AddFailed + ": " + fault.Problem, Details: fault.Remedy}
}

// masterForSubnetMatch returns the node's NIC that provides the pod's SR-IOV virtual function. The pod's
// pools must match a subnet of that NIC. The result is nil if the option match_master_subnet is off. Errors
// are *types.Error.
func (c *networkConfig) masterForSubnetMatch() (*Master, error) {
	if !c.IPAM.MatchMasterSubnet {
		return nil, nil
	}
	// deviceID is decoded here instead of in parseConfig, because configurations that do not need it may give
	// it another type.
	var device string
	if err := json.Unmarshal(c.DeviceID, &device); err != nil || device == "" {
		return nil, types.NewError(types.ErrInvalidNetworkConfig,
			AddFailed+": match_master_subnet needs a deviceID in the network configuration",
			"match_master_subnet is for sriov and ib-sriov: set the resource in the SpiderMultusConfig (sriov.resourceName), so that Multus passes the pod's device, or remove match_master_subnet")
	}
	m, err := sriov.MasterOf(sriov.Devices, device)
	if errors.Is(err, sriov.ErrNoFunction) {
		return nil, types.NewError(types.ErrInvalidNetworkConfig, AddFailed+": match_master_subnet: deviceID is "+err.Error(),
			"check that the resource's devices on this node are virtual functions whose physical function is an interface of the node, or remove match_master_subnet")
	}
	if err != nil {
		return nil, types.NewError(types.ErrTryAgainLater, AddFailed+": match_master_subnet: "+err.Error(), "the request is retried")
	}
	return &Master{Name: m.Name, Addresses: m.Addresses}, nil
}
