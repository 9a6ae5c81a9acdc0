package routing

import (
	"context"
	"fmt"
	"io/fs"
	"net/netip"
	"reflect"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/base/host"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

// reachabilityCheckPeriod is how often the agent checks why pods of other nodes may be unreachable. The agent also
// checks at once when the report of the nodenet container changes.
const reachabilityCheckPeriod = 10 * time.Second

const maxNamesInEvent = 5

// reportProblems logs each problem of the node's network and records it as an event on the Node, until ctx ends.
func (n *NodeNetworkReconciler) reportProblems(ctx context.Context, reports <-chan nodenet.ProblemReport) {
	var pacer eventPacer
	var last nodenet.ProblemReport
	node := kube.NodeReference(n.Node.Name, n.Node.UID)
	var checked time.Time
	for {
		select {
		case r := <-reports:
			n.Conflicts(r.Conflicts)
			if reflect.DeepEqual(r, last) && time.Since(checked) < reachabilityCheckPeriod {
				continue
			}
			for _, problem := range n.listProblems(r) {
				if pacer.isDue(problem) {
					n.Log.Warn("the node's network is not in the desired state", "problem", problem)
					n.Events.Event(node, corev1.EventTypeWarning, "NodeNetwork", problem)
				}
			}
			for _, problem := range r.Forwarding {
				if pacer.isDue(problem) {
					n.Events.Event(node, corev1.EventTypeWarning, "ForwardingOff", problem)
				}
			}
			pacer.endCheck()
			last, checked = r, time.Now()
		case <-ctx.Done():
			return
		}
	}
}

// listProblems returns the problems that the nodenet container has reported, and the reasons why this node
// cannot reach the pods of other nodes or cannot be reached by them.
func (n *NodeNetworkReconciler) listProblems(r nodenet.ProblemReport) []string {
	now := slices.Concat(r.Problems, n.describeConflictingRoutes(r.Taken))
	n.sender.WithTable(func(t *Table) { now = append(now, describeL2SegmentSplit(t.OtherNodesByNextHop(), r.Apart)...) })
	if r.WaitsForCIDRs && n.Coordinators.HasSynced() && n.Coordinator() == nil {
		now = append(now, "pods have started on this node without routes to Services, because there is no SpiderCoordinator. "+
			"Create one, as `helm upgrade` does, and these pods get their routes")
	}
	own, err := host.Addresses()
	if err != nil {
		own = nil // The check of the node's interfaces is then skipped.
	}
	for _, is4 := range []bool{true, false} {
		if n.hasRoutedLease(is4) {
			now = append(now, describeUnreachableNode(n.cachedNode(), is4, own)...)
		}
	}
	return now
}

// describeConflictingRoutes returns a message for each route that another program has installed to addresses of a pool.
func (n *NodeNetworkReconciler) describeConflictingRoutes(routes map[netip.Prefix]string) (problems []string) {
	for destination, route := range routes {
		var pools []string
		for _, pool := range n.Pools.All() {
			if subnet, err := pool.Spec.Prefix(); err == nil && subnet.Overlaps(destination) {
				pools = append(pools, pool.Name)
			}
		}
		slices.Sort(pools)
		problems = append(problems, fmt.Sprintf("this node has the route %s, where pool %s has addresses too, and Holdfast leaves them to it. "+
			"Unless it leads to the pods of other nodes, remove it or use another subnet for the pool", route, holder.JoinFirstNames(pools, maxNamesInEvent)))
	}
	slices.Sort(problems)
	return problems
}

// describeL2SegmentSplit returns a message if at least half of the other nodes are outside this node's L2
// segment. If fewer are, those nodes report the split themselves. otherNodes maps the address of every other
// node to its name. offLinkAddrs are the addresses of the nodes outside the segment.
func describeL2SegmentSplit(otherNodes map[netip.Addr]string, offLinkAddrs []netip.Addr) []string {
	var names []string
	for _, addr := range offLinkAddrs {
		if name, ok := otherNodes[addr]; ok {
			names = append(names, name)
		}
	}
	if len(names) == 0 || 2*len(names) < len(otherNodes) {
		return nil
	}
	slices.Sort(names)
	return []string{fmt.Sprintf("this node is in another L2 segment than node %s, so packets to pods there go to the gateway. "+
		"Announce the routes of protocol 73 to the gateway, or use a pod network that spans both segments", holder.JoinFirstNames(names, maxNamesInEvent))}
}

// describeUnreachableNode returns a message if other nodes cannot reach a node's pods in one IP family: the
// Node has no InternalIP of that family, or none of the node's interfaces has that address.
func describeUnreachableNode(node *corev1.Node, is4 bool, interfaces []netip.Prefix) []string {
	version := "IPv6"
	if is4 {
		version = "IPv4"
	}
	switch addr := nodeInternalIP(node, is4); {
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

// nodeInternalIP returns a node's InternalIP of one IP family, or the zero Addr. Other nodes use it as next hop.
func nodeInternalIP(node *corev1.Node, is4 bool) netip.Addr {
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

// hasRoutedLease reports whether this node leases any address of the given IP family to which other nodes
// need a route.
func (n *NodeNetworkReconciler) hasRoutedLease(is4 bool) bool {
	return slices.ContainsFunc(n.Blocks.All(), func(stored *v1alpha1.IPBlock) bool {
		b, err := ipblock.Decode(stored)
		return err == nil && b.Prefix().Addr().Is4() == is4 && ipblock.RoutedAddressesFromLabels(stored.Labels)&b.LeasedTo(n.Node.UID) != 0
	})
}

const sysctlCheckPeriod = 5 * time.Second

// reportSysctls records an event on the Node for each kernel setting that makes pods lose packets, until ctx
// ends. It does not need the nodenet container. proc is the directory /proc.
func (n *NodeNetworkReconciler) reportSysctls(ctx context.Context, proc fs.FS) error {
	var pacer eventPacer
	var addrs []netip.Prefix
	var interfaces []host.Interface
	return daemon.RunPeriodically(ctx, sysctlCheckPeriod, n.Log, "look at the kernel settings of this node", func(context.Context) error {
		now, err := host.Addresses()
		if err != nil {
			return err
		}
		// Listing the interfaces costs a request for each of them, so the list is kept while no address changes.
		if !slices.Equal(now, addrs) {
			if interfaces, err = host.Interfaces(); err != nil {
				return err
			}
			addrs = now
		}
		subnets, err := n.Subnets()
		if err != nil {
			return fmt.Errorf("find the subnets of the pools: %w", err)
		}
		for _, p := range host.FindSysctlProblems(proc, interfaces, subnets.OverlapsPrefix) {
			if pacer.isDue(p.Setting) {
				n.Events.Event(kube.NodeReference(n.Node.Name, n.Node.UID), corev1.EventTypeWarning, p.Reason, p.Message)
			}
		}
		pacer.endCheck()
		return nil
	})
}

// eventRepeatPeriod is how often the event about a lasting problem is repeated, because events expire.
const eventRepeatPeriod = 10 * time.Minute

// eventPacer decides when a periodic check records an event: as soon as a problem appears, also if the problem
// has been there before, and then once in each eventRepeatPeriod. The zero value is ready to use.
type eventPacer struct {
	// previous and current map the problems of the last and of the running check to the time of their event.
	previous, current map[string]time.Time
}

// isDue notes that the running check has found a problem, and reports whether it needs an event now.
func (p *eventPacer) isDue(problem string) bool {
	if _, noted := p.current[problem]; noted {
		return false
	}
	if p.current == nil {
		p.current = map[string]time.Time{}
	}
	recorded, lasts := p.previous[problem]
	due := !lasts || time.Since(recorded) >= eventRepeatPeriod
	if due {
		recorded = time.Now()
	}
	p.current[problem] = recorded
	return due
}

// endCheck forgets the problems that the running check has not found.
func (p *eventPacer) endCheck() { p.previous, p.current = p.current, nil }
