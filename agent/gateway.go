package agent

import (
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/nodeinfo"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// nodeAddressLifetime is how long one reading of the node's addresses serves. A node may have one for each Service.
const nodeAddressLifetime = 5 * time.Second

func (a *Agent) newNodeAddressReader() func() []netip.Prefix {
	var mu sync.Mutex
	var addresses []netip.Prefix
	var expiry time.Time
	return func() []netip.Prefix {
		mu.Lock()
		defer mu.Unlock()
		if a.Now().Before(expiry) {
			return addresses
		}
		if read, err := nodeinfo.ReadLANAddresses(); err != nil {
			a.Log.Warn("the node's addresses are assumed to be unchanged", "err", err)
		} else {
			addresses, expiry = read, a.Now().Add(nodeAddressLifetime)
		}
		return addresses
	}
}

// checkNodeMayTakeGateways refuses an answer with which the main plugin would give the node the address of a host on
// one of its LANs. It also covers the addresses that a pod already has, which no selection of pools checks.
func (a *Agent) checkNodeMayTakeGateways(q *cni.AddRequest, result *cni.AddResult) error {
	cure := "remove isGateway and isDefaultGateway from the network, or name a pool of another subnet"
	if q.Plugin == selection.RoutedPlugin {
		cure = "name a pool of the routed network for " + q.Interface + ", and delete the pod"
	} else if !q.IsGateway {
		return nil
	}
	for _, address := range result.Addresses {
		if own, ok := selection.FindLANOf(address.Gateway, a.nodeAddresses()); ok {
			return agentapi.InvalidConfigError(fmt.Errorf("network %s would give the node %s, the gateway of pool %s, which is another host on the LAN of its address %s: %s",
				q.Network, address.Gateway, address.Pool, own, cure))
		}
	}
	return nil
}
