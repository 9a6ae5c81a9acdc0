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
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/host"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
)

// shownNodes is how many nodes a condition names.
const shownNodes = 5

// setReachable shows why pods with addresses of the pool are not reached, as far as the API
// server and this machine tell it.
func (r *reconciler) setReachable(pool *v2beta1.SpiderIPPool, addrs *netipx.IPSet, invalid error) {
	c := metav1.Condition{
		Type: v2beta1.ConditionReachable, Status: metav1.ConditionTrue, Reason: "NothingFound", Message: "nothing is known to prevent it",
	}
	if invalid == nil {
		if services := overlapping(addrs, r.coordinators.All()); len(services) > 0 {
			c.Status, c.Reason = metav1.ConditionFalse, "OverlapsServices"
			c.Message = fmt.Sprintf("the addresses overlap with %s, the network of services: what pods send there goes to services. "+
				"Use another subnet", strings.Join(services, " and "))
		} else if apart := nodesApart(r.Nodes.All(), networks()); len(apart) > 0 && r.isRouted(addrs) {
			c.Status, c.Reason = metav1.ConditionFalse, "NodesApart"
			c.Message = fmt.Sprintf("the controller's node is in another L2 segment than %s: packets between their pods and those of other nodes go through a gateway. "+
				"Announce the routes of protocol 73 to the gateway, or use a pod network that spans the segments", holder.Few(apart, shownNodes))
		}
	}
	setCondition(pool, metav1.ConditionTrue, c)
}

// overlapping returns the networks of services, by the status of SpiderCoordinators, that have
// addresses of a set.
func overlapping(addrs *netipx.IPSet, coordinators []*v2beta1.SpiderCoordinator) (found []string) {
	for _, sc := range coordinators {
		for _, text := range sc.Status.ServiceCIDR {
			service, err := netip.ParsePrefix(text)
			if err == nil && addrs.OverlapsPrefix(service) && !slices.Contains(found, text) {
				found = append(found, text)
			}
		}
	}
	return found
}

// nodesApart returns the nodes whose InternalIP is in none of the networks, ordered by name. Without
// networks of the IP version, nothing is known.
func nodesApart(nodes []*corev1.Node, on []netip.Prefix) (apart []string) {
	for _, node := range nodes {
		for _, a := range node.Status.Addresses {
			addr, err := netip.ParseAddr(a.Address)
			if err != nil || a.Type != corev1.NodeInternalIP {
				continue
			}
			same := func(n netip.Prefix) bool { return n.Addr().Is4() == addr.Is4() }
			if slices.ContainsFunc(on, same) && !slices.ContainsFunc(on, func(n netip.Prefix) bool { return n.Contains(addr) }) {
				apart = append(apart, node.Name)
				break
			}
		}
	}
	slices.Sort(apart)
	return apart
}

// networks returns the networks that this machine is connected to.
func networks() []netip.Prefix {
	all, err := host.Addresses()
	if err != nil {
		return nil // then nothing is known of other nodes
	}
	return slices.DeleteFunc(all, func(p netip.Prefix) bool { return !p.Addr().IsGlobalUnicast() })
}

// isRouted reports whether nodes have routes to addresses of a pool.
func (r *reconciler) isRouted(addrs *netipx.IPSet) (found bool) {
	r.eachBlock(addrs, func(b *ipblock.Object) { found = found || b.Routed != 0 && addrs.OverlapsPrefix(b.Block.Prefix()) })
	return found
}

// reportReach writes an event about a pool whose condition Reachable has become False.
func (r *reconciler) reportReach(was, is *v2beta1.SpiderIPPool) {
	before, now := meta.FindStatusCondition(was.Status.Conditions, v2beta1.ConditionReachable), meta.FindStatusCondition(is.Status.Conditions, v2beta1.ConditionReachable)
	if now == nil || now.Status != metav1.ConditionFalse || before != nil && before.Reason == now.Reason {
		return
	}
	r.events.Event(referenceTo(is), corev1.EventTypeWarning, now.Reason, now.Message)
}
