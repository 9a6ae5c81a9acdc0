package poolstatus

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/host"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
)

// maxListedNodes limits how many nodes in other L2 segments a pool's Reachable condition lists.
const maxListedNodes = 5

// setReachableCondition sets the Reachable condition, which reports why the pool's pods may be unreachable.
// It detects only problems that are visible in the API or on the controller's own node.
func (r *reconciler) setReachableCondition(pool *v2beta1.SpiderIPPool, addrs *netipx.IPSet, specErr error) {
	c := metav1.Condition{
		Type: v2beta1.ConditionReachable, Status: metav1.ConditionTrue, Reason: "NothingFound", Message: "nothing is known to prevent it",
	}
	if specErr == nil {
		if services := overlappingServiceCIDRs(addrs, r.Coordinators.All()); len(services) > 0 {
			c.Status, c.Reason = metav1.ConditionFalse, "OverlapsServices"
			c.Message = fmt.Sprintf("the addresses overlap with %s, the network of services: what pods send there goes to services. "+
				"Use another subnet", strings.Join(services, " and "))
		} else if apart := r.nodesApartFrom(addrs); len(apart) > 0 {
			c.Status, c.Reason = metav1.ConditionFalse, "NodesApart"
			c.Message = fmt.Sprintf("the controller's node is in another L2 segment than %s: packets between their pods and those of other nodes go through a gateway. "+
				"Announce the routes of protocol 73 to the gateway, or use a pod network that spans the segments", holder.JoinFirstNames(apart, maxListedNodes))
		}
	}
	setCondition(pool, metav1.ConditionTrue, c)
}

// overlappingServiceCIDRs returns the service networks in the status of the SpiderCoordinators that overlap addrs.
func overlappingServiceCIDRs(addrs *netipx.IPSet, coordinators []*v2beta1.SpiderCoordinator) (cidrs []string) {
	for _, sc := range coordinators {
		for _, text := range sc.Status.ServiceCIDR {
			service, err := netip.ParsePrefix(text)
			if err == nil && addrs.OverlapsPrefix(service) && !slices.Contains(cidrs, text) {
				cidrs = append(cidrs, text)
			}
		}
	}
	return cidrs
}

// nodesApartFrom returns the nodes that the routes to the addresses do not reach directly. It looks at nodes only if
// there are such routes.
func (r *reconciler) nodesApartFrom(addrs *netipx.IPSet) []string {
	if !r.hasRoutedAddresses(addrs) {
		return nil
	}
	local, err := host.Addresses()
	if err != nil {
		return nil // Without the subnets of the controller's node, no node is reported as outside them.
	}
	return nodesOutsideNetworks(r.Nodes.All(), slices.DeleteFunc(local, func(p netip.Prefix) bool { return !p.Addr().IsGlobalUnicast() }))
}

// nodesOutsideNetworks returns the sorted names of the nodes that have an InternalIP outside all the given
// networks. An InternalIP is ignored if no network has its IP version.
func nodesOutsideNetworks(nodes []*corev1.Node, networks []netip.Prefix) (nodeNames []string) {
	for _, node := range nodes {
		for _, a := range node.Status.Addresses {
			addr, err := netip.ParseAddr(a.Address)
			if err != nil || a.Type != corev1.NodeInternalIP {
				continue
			}
			same := func(n netip.Prefix) bool { return n.Addr().Is4() == addr.Is4() }
			if slices.ContainsFunc(networks, same) && !slices.ContainsFunc(networks, func(n netip.Prefix) bool { return n.Contains(addr) }) {
				nodeNames = append(nodeNames, node.Name)
				break
			}
		}
	}
	slices.Sort(nodeNames)
	return nodeNames
}

// hasRoutedAddresses reports whether nodes have routes to addresses of a pool.
func (r *reconciler) hasRoutedAddresses(addrs *netipx.IPSet) bool {
	return slices.ContainsFunc(r.blocksOf(addrs), func(b *ipblock.Object) bool { return b.Routed != 0 && addrs.OverlapsPrefix(b.Block.Prefix()) })
}

// recordUnreachableEvent records an event when a pool's Reachable condition becomes False, or changes its reason.
func (r *reconciler) recordUnreachableEvent(was, is *v2beta1.SpiderIPPool) {
	before := meta.FindStatusCondition(was.Status.Conditions, v2beta1.ConditionReachable)
	now := meta.FindStatusCondition(is.Status.Conditions, v2beta1.ConditionReachable)
	isUnreachable := now != nil && now.Status == metav1.ConditionFalse
	if isUnreachable && (before == nil || before.Reason != now.Reason) {
		r.Events.Event(reconcile.PoolReference(is), corev1.EventTypeWarning, now.Reason, now.Message)
	}
}
