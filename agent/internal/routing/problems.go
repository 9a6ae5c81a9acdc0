package routing

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/host"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/nodenet"
)

// checkPeriod is how often the agent looks for reasons why pods of other nodes are not reached. It looks
// at once when the container reports other errors.
const checkPeriod = 30 * time.Second

// shown is how many names an event has.
const shown = 5

// report reports new problems of the node's network, in the log and in events on the Node, until ctx ends.
func (n *Network) report(ctx context.Context, reports <-chan nodenet.Report) {
	var known, errors []string
	var checked time.Time
	for {
		select {
		case r := <-reports:
			if slices.Equal(r.Problems, errors) && time.Since(checked) < checkPeriod {
				continue
			}
			now := n.problems(r)
			for _, problem := range now {
				if !slices.Contains(known, problem) {
					n.Log.Warn("the node's network is not in the desired state", "problem", problem)
					n.Events.Event(kube.NodeReference(n.Node.Name, n.Node.UID), corev1.EventTypeWarning, "NodeNetwork", problem)
				}
			}
			known, errors, checked = now, r.Problems, time.Now()
		case <-ctx.Done():
			return
		}
	}
}

// problems returns the container's problems, and why this node does not reach pods of other nodes, or is
// not reached by other nodes.
func (n *Network) problems(r nodenet.Report) []string {
	now := slices.Concat(r.Problems, n.taken(r.Taken))
	n.sender.View(func(t *Table) { now = append(now, apart(t.Others(), r.Apart)...) })
	own, err := host.Addresses()
	if err != nil {
		own = nil // then they are not judged
	}
	for _, is4 := range []bool{true, false} {
		if n.leasesRouted(is4) {
			now = append(now, unreachable(n.node(), is4, own)...)
		}
	}
	return now
}

// taken describes the routes of others that lead to addresses of pods.
func (n *Network) taken(taken map[netip.Prefix]string) (problems []string) {
	for destination, route := range taken {
		var pools []string
		for _, pool := range n.Pools.All() {
			if subnet, err := pool.Spec.Prefix(); err == nil && subnet.Overlaps(destination) {
				pools = append(pools, pool.Name)
			}
		}
		slices.Sort(pools)
		problems = append(problems, fmt.Sprintf("this node has the route %s, where pool %s has addresses too, and Holdfast leaves them to it. "+
			"Unless it leads to the pods of other nodes, remove it or use another subnet for the pool", route, holder.Few(pools, shown)))
	}
	slices.Sort(problems)
	return problems
}

// apart describes that a node shares no link with at least half of the others. If there are fewer
// of them, it is they that report it.
func apart(others map[netip.Addr]string, addrs []netip.Addr) []string {
	var names []string
	for _, addr := range addrs {
		if name, ok := others[addr]; ok {
			names = append(names, name)
		}
	}
	if len(names) == 0 || 2*len(names) < len(others) {
		return nil
	}
	slices.Sort(names)
	return []string{fmt.Sprintf("this node is in another L2 segment than node %s, so packets to pods there go to the gateway. "+
		"Announce the routes of protocol 73 to the gateway, or use a pod network that spans both segments", holder.Few(names, shown))}
}

// unreachable describes why other nodes do not reach the pods of a node by IPv4 or IPv6: its Node has
// no such address, or one that no interface of the machine has.
func unreachable(node *corev1.Node, is4 bool, interfaces []netip.Prefix) []string {
	version := "IPv6"
	if is4 {
		version = "IPv4"
	}
	switch addr := internalAddress(node, is4); {
	case node == nil:
		return nil
	case !addr.IsValid():
		return []string{fmt.Sprintf("Node %s has no InternalIP of %s, so other nodes do not reach its pods by %[2]s. Set --node-ip of the kubelet", node.Name, version)}
	case len(interfaces) > 0 && !slices.ContainsFunc(interfaces, func(p netip.Prefix) bool { return p.Addr() == addr }):
		return []string{fmt.Sprintf("Node %s has the InternalIP %s, and no interface of this machine has it, so packets to its pods go elsewhere. "+
			"Set --node-ip of the kubelet, or give this machine another node name if a second one has the same", node.Name, addr)}
	}
	return nil
}

// internalAddress returns the address of one IP version by which other nodes reach a node, or the
// zero Addr.
func internalAddress(node *corev1.Node, is4 bool) netip.Addr {
	if node == nil {
		return netip.Addr{}
	}
	for _, address := range node.Status.Addresses {
		if addr, err := netip.ParseAddr(address.Address); err == nil && address.Type == corev1.NodeInternalIP && addr.Is4() == is4 {
			return addr
		}
	}
	return netip.Addr{}
}

// leasesRouted reports whether this node leases routed addresses of IPv4, or of IPv6.
func (n *Network) leasesRouted(is4 bool) bool {
	return slices.ContainsFunc(n.Blocks.All(), func(stored *v1alpha1.IPBlock) bool {
		b, err := ipblock.Decode(stored)
		return err == nil && b.Prefix().Addr().Is4() == is4 && ipblock.Routed(stored.Labels)&b.LeasedTo(n.Node.UID) != 0
	})
}
