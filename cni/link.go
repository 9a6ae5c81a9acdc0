package cni

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/cni/sriov"
)

// carrierTimeout is how long an ADD waits for the node's interface to get a carrier, which can take a few seconds
// after the interface is set up. carrierPollInterval is the interval between two checks.
const (
	carrierTimeout      = 4 * time.Second
	carrierPollInterval = 50 * time.Millisecond
)

// parentInterface is the parent interface, on the node, of the pod's interface.
type parentInterface struct {
	name string
	// isPhysicalFunction is set if the interface is the physical function of an SR-IOV NIC. Some drivers keep
	// the links of virtual functions up while the physical function is down.
	isPhysicalFunction bool
}

// findParentInterface returns the node's interface that carries the pod's traffic: the main plugin's master,
// or the NIC that provides the pod's SR-IOV virtual function. The result has an empty name if there is no
// such interface to check.
func (c *networkConfig) findParentInterface() parentInterface {
	var master, device, state string
	if json.Unmarshal(c.Master, &master) == nil && master != "" {
		return parentInterface{name: master}
	}
	if json.Unmarshal(c.DeviceID, &device) != nil || device == "" {
		return parentInterface{}
	}
	if json.Unmarshal(c.LinkState, &state) == nil && state != "" && state != "auto" {
		return parentInterface{} // The virtual function's link state is forced, whatever the carrier.
	}
	nic, err := sriov.MasterOf(sriov.Devices, device)
	if err != nil {
		return parentInterface{}
	}
	return parentInterface{name: nic.Name, isPhysicalFunction: true}
}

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

// awaitUp waits until the link is up. If the link is still down after carrierTimeout, it returns an [*Error].
func (l parentInterface) awaitUp(ctx context.Context) error {
	if l.name == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, carrierTimeout)
	defer cancel()
	fault := ""
	err := backoff.Retry(func() error {
		if fault = l.describeFault(); fault != "" {
			return errors.New(fault)
		}
		return nil
	}, backoff.WithContext(backoff.NewConstantBackOff(carrierPollInterval), ctx))
	if err == nil {
		return nil
	}
	return &Error{
		Code:    types.ErrTryAgainLater,
		Message: fmt.Sprintf("%s: interface %s of this node %s, so no machine would reach the pod", AddFailed, l.name, fault),
		Details: "the request is retried: set the interface up and check its cable and the switch's port, or keep pods of this network off this node; the setting enableLinkDetection turns this check off",
	}
}

// describeFault returns what is wrong with the link, or "". A missing interface is left for the main plugin
// to report. An interface in the operational state "unknown" (RFC 2863) counts as up, as it does in the
// kernel.
func (l parentInterface) describeFault() string {
	link, err := netlink.LinkByName(l.name)
	if err != nil {
		return ""
	}
	attrs := link.Attrs()
	switch {
	case attrs.Flags&net.FlagUp == 0 && l.isPhysicalFunction:
		return ""
	case attrs.Flags&net.FlagUp == 0:
		return "is down"
	case attrs.OperState == netlink.OperDown, attrs.OperState == netlink.OperNotPresent:
		return "has no carrier"
	case attrs.OperState == netlink.OperLowerLayerDown:
		return "has no carrier, because an interface below it is down"
	}
	return ""
}
