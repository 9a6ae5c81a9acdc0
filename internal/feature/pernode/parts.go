// Package pernode relates nodes and addresses to the parts of a pool with spec.perNode. A part is the subnet of
// the pool that a node's number selects. The controller's events, the agents' events and the kubectl plugin
// use this package, so that they report the same problems.
package pernode

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// Pool is a valid pool with spec.perNode.
type Pool struct {
	*v2beta1.SpiderIPPool
	Subnet netip.Prefix
	// Count is the number of parts.
	Count int
}

// Parse returns the pool with its subnet parsed. ok is false if the pool is invalid or has no spec.perNode.
func Parse(pool *v2beta1.SpiderIPPool) (p Pool, ok bool) {
	if pool.Spec.PerNode == nil {
		return Pool{}, false
	}
	subnet, err := pool.Spec.Prefix()
	p = Pool{SpiderIPPool: pool, Subnet: subnet, Count: pool.Spec.Parts()}
	return p, err == nil && p.Count > 0
}

// NumberOf returns the number of the part that contains an address. ok is false if no part contains it.
func (p Pool) NumberOf(addr netip.Addr) (number int, ok bool) {
	if !p.Subnet.Contains(addr) {
		return 0, false
	}
	bytes := addr.AsSlice()
	for bit := p.Subnet.Bits(); bit < int(p.Spec.PerNode.PrefixLength); bit++ {
		if number = number<<1 | int(bytes[bit/8]>>(7-bit%8)&1); number >= p.Count {
			return 0, false
		}
	}
	return number, true
}

// FormerNumber returns the number of the part that contains an address of a pod on the node. ok is true only
// if the node has a different number now.
func (p Pool) FormerNumber(node *corev1.Node, addr netip.Addr) (former int, ok bool) {
	current, numbered := v2beta1.NodeNumber(node.Labels)
	former, inPool := p.NumberOf(addr)
	return former, numbered && inPool && former != current
}

// Serves reports whether new pods on the node may ask for addresses of the pool.
func (p Pool) Serves(node *corev1.Node) bool {
	return p.DeletionTimestamp == nil && !p.Spec.Disable && selection.IsForNode(p.SpiderIPPool, node)
}

// WhyMissing explains why a node that the pool serves has no part with addresses. It returns an empty string
// if the node has such a part, or the pool does not serve the node.
func (p Pool) WhyMissing(node *corev1.Node) string {
	label, labeled := node.Labels[v2beta1.LabelNodeNumber]
	number, valid := v2beta1.NodeNumber(node.Labels)
	switch {
	case !p.Serves(node):
		return ""
	case !labeled:
		return "it lacks the label " + v2beta1.LabelNodeNumber + ", which the controller sets"
	case !valid:
		return fmt.Sprintf("its label %s is %q, which is no number", v2beta1.LabelNodeNumber, label)
	case number >= p.Count:
		return fmt.Sprintf("it has number %d, and the last part of %s has number %d", number, p.Subnet, p.Count-1)
	case len(p.Spec.ExcludeIPs) == 0:
		return ""
	}
	if part, err := p.Spec.Part(number); err == nil && len(part.IPs) == 0 {
		return fmt.Sprintf("it has number %d, and spec.excludeIPs leaves no address of %s", number, part.Subnet)
	}
	return ""
}

// SharedNumbers returns the numbers of the parts that several nodes have, each with the sorted names of these
// nodes.
func (p Pool) SharedNumbers(nodes []*corev1.Node) map[int][]string {
	names := map[int][]string{}
	for _, node := range nodes {
		if number, ok := v2beta1.NodeNumber(node.Labels); ok && number < p.Count && selection.IsForNode(p.SpiderIPPool, node) {
			names[number] = append(names[number], node.Name)
		}
	}
	for number, sharing := range names {
		if slices.Sort(sharing); len(sharing) < 2 {
			delete(names, number)
		}
	}
	return names
}

// MaxListed limits how many nodes, pools, pods or numbers a message about parts lists.
const MaxListed = 5

// DescribeSharedNumbers returns the message about a result of [Pool.SharedNumbers].
func DescribeSharedNumbers(nodesByNumber map[int][]string) string {
	var shared []string
	for _, number := range slices.Sorted(maps.Keys(nodesByNumber)) {
		shared = append(shared, fmt.Sprintf("%d (%s)", number, holder.JoinFirstNames(nodesByNumber[number], MaxListed)))
	}
	return fmt.Sprintf("nodes have the same number in their label %s, and share a part: %s",
		v2beta1.LabelNodeNumber, holder.JoinFirstNames(shared, MaxListed))
}
