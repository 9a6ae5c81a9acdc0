package cni

import (
	"encoding/json"
	"errors"

	"github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni/sriov"
)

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
