package cni

import (
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"strconv"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni/internal/uplink"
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

// describeUplink returns how the pod's interface is attached to the node.
func describeUplink(args *skel.CmdArgs) *uplink.Network {
	return uplink.Describe(args.StdinData, args.Netns, args.IfName)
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
