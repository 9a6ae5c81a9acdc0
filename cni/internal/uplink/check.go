package uplink

import (
	"context"
	"net/netip"
	"time"

	"github.com/cenkalti/backoff/v4"
)

// carrierTimeout is how long an ADD waits for the node's interface to get a carrier, which can take a few
// seconds after the interface is set up. carrierPollInterval is the interval between two checks.
const (
	carrierTimeout      = 4 * time.Second
	carrierPollInterval = 50 * time.Millisecond
)

// Fault is a reason to refuse a pod.
type Fault struct {
	// Problem names the node's interface and what is wrong with it. Remedy says what the administrator can do.
	Problem, Remedy string
	// isTransient is set if the fault can end by itself within seconds.
	isTransient bool
	// joinsVLANs is set if the pod would be in another VLAN than its network's. The setting
	// enableLinkDetection does not excuse such a fault.
	joinsVLANs bool
}

func newCutOffFault(problem, remedy string) *Fault {
	return &Fault{
		Problem: problem + ", so the pod would be cut off",
		Remedy:  remedy + ", or keep pods of this network off this node; the setting enableLinkDetection turns this check off",
	}
}

// newCarrierFault returns the fault of a link that is down or has no carrier.
func newCarrierFault(problem string) *Fault {
	fault := newCutOffFault(problem, "the request is retried: set the interface up and check its cable and the switch's port")
	fault.isTransient = true
	return fault
}

// Check returns the reason why the pod must not start on this node, or nil. It waits up to carrierTimeout for
// a missing carrier. State that cannot be read is no fault.
//
// isEnabled returns the setting enableLinkDetection, and is called only after a fault was found. isGateway
// reports whether an address may be the pod's gateway: a bridge on which the node is the gateway needs no
// uplink.
func (n *Network) Check(ctx context.Context, isEnabled func() bool, isGateway func(netip.Addr) bool) *Fault {
	fault := n.findFault(ctx, isGateway)
	if fault == nil || fault.joinsVLANs {
		return fault
	}
	if !isEnabled() {
		return nil
	}
	patience, cancel := context.WithTimeout(ctx, carrierTimeout)
	defer cancel()
	polls := backoff.NewTicker(backoff.WithContext(backoff.NewConstantBackOff(carrierPollInterval), patience))
	defer polls.Stop()
	for fault != nil && fault.isTransient {
		if _, open := <-polls.C; !open {
			break
		}
		fault = n.findFault(ctx, isGateway)
	}
	return fault
}

// findFault reads the node's links once, and returns their fault or nil.
func (n *Network) findFault(ctx context.Context, isGateway func(netip.Addr) bool) *Fault {
	switch {
	case n.isLinuxBridge():
		return n.findBridgeFault(isGateway)
	case n.Type == "ovs":
		return n.findOVSFault(ctx, isGateway)
	case n.LinkInContainer:
		return nil
	case n.Master != "":
		return findMasterFault(n.Master)
	case n.Type == "macvlan", n.Type == "ipvlan":
		return findDefaultMasterFault()
	case n.DeviceID != "":
		return n.findPhysicalFunctionFault()
	}
	return nil
}
