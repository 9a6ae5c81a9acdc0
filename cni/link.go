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

// linkWait is how long an ADD waits for the link of the node's interface: one
// that was just set up has its carrier after up to a few seconds. linkPoll is
// the pause between two looks.
const (
	linkWait = 4 * time.Second
	linkPoll = 50 * time.Millisecond
)

// lowerLink is the interface of the node below that of the pod.
type lowerLink struct {
	name string
	// card is set for the physical function of an SR-IOV card. Some drivers keep
	// the links of virtual functions up while that interface is down.
	card bool
}

// lowerLink returns the master that the main plugin uses, or the interface of the
// card that provides the pod's virtual function. Its name is empty if there is none.
func (c *config) lowerLink() lowerLink {
	var master, device, state string
	if json.Unmarshal(c.Master, &master) == nil && master != "" {
		return lowerLink{name: master}
	}
	if json.Unmarshal(c.DeviceID, &device) != nil || device == "" {
		return lowerLink{}
	}
	if json.Unmarshal(c.LinkState, &state) == nil && state != "" && state != "auto" {
		return lowerLink{} // the link of the virtual function does not follow the cable
	}
	card, err := sriov.MasterOf(sriov.Devices, device)
	if err != nil {
		return lowerLink{}
	}
	return lowerLink{name: card.Name, card: true}
}

// link returns [AddRequest.Link].
func (c *config) link() string {
	var name string
	if json.Unmarshal(c.Master, &name) != nil && json.Unmarshal(c.Bridge, &name) != nil || name == "" {
		return ""
	}
	var vlan int
	if json.Unmarshal(c.VLAN, &vlan) != nil && json.Unmarshal(c.VLANID, &vlan) != nil || vlan == 0 {
		return name
	}
	return name + "." + strconv.Itoa(vlan)
}

// await returns when the link is up. If it stays down, it returns an [*Error].
func (l lowerLink) await(ctx context.Context) error {
	if l.name == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, linkWait)
	defer cancel()
	fault := ""
	err := backoff.Retry(func() error {
		if fault = l.fault(); fault != "" {
			return errors.New(fault)
		}
		return nil
	}, backoff.WithContext(backoff.NewConstantBackOff(linkPoll), ctx))
	if err == nil {
		return nil
	}
	return &Error{
		Code:    types.ErrTryAgainLater,
		Message: fmt.Sprintf("%s: interface %s of this node %s, so no machine would reach the pod", AddFailed, l.name, fault),
		Details: "the request is retried: set the interface up and check its cable and the switch's port, or keep pods of this network off this node; the setting enableLinkDetection turns this check off",
	}
}

// fault returns what is wrong with the link, or an empty text. An interface that
// does not exist is left to the main plugin. One with an unknown state
// (RFC 2863) counts as up, as in the kernel.
func (l lowerLink) fault() string {
	link, err := netlink.LinkByName(l.name)
	if err != nil {
		return ""
	}
	attrs := link.Attrs()
	switch {
	case attrs.Flags&net.FlagUp == 0 && l.card:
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
