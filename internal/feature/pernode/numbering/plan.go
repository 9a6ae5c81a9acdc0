package numbering

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/pernode"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// assignedNumberAnnotation is set on a Node to the number that the controller has assigned to it. The
// controller changes a number only if this annotation has it, because an administrator's number may follow
// the cabling.
const assignedNumberAnnotation = "holdfast.dev/assigned-node-number"

// nodeAndNumber names a node, and the parts with one number in all pools.
type nodeAndNumber struct {
	node   string
	number int
}

// partUse counts the addresses that a node has in the parts with one number.
type partUse struct {
	// ofLivePods counts the addresses of the node's current pods. inEndpoints counts the addresses that
	// SpiderEndpoints place on the node, also for absent pods.
	ofLivePods, inEndpoints, leased int
	// leaseUIDs are the UIDs of the Nodes with the leases. A Node that is registered again has another UID.
	leaseUIDs []string
	// pools are the names of the pools that the addresses belong to.
	pools []string
}

// numberChange is a number that the controller has to write into a Node's label.
type numberChange struct {
	node   *corev1.Node
	number int
	// restored is set if the node had this number before it lost its label. assigned is set if the controller
	// may change the number later.
	restored, assigned bool
}

// numberPlan decides which numbers the nodes get. It does no I/O.
type numberPlan struct {
	pools []pernode.Pool
	// nodes are sorted by name.
	nodes []*corev1.Node
	uses  map[nodeAndNumber]partUse
	// lastSeenNumbers has the number that the controller last saw on each node, by name.
	lastSeenNumbers map[string]int

	// numbers has the number of each node after the changes, by name.
	numbers map[string]int
	changes map[string]numberChange
	// postponed has, by node name, the number that a node would get if its pods had no addresses of its parts.
	postponed map[string]int
}

// newNumberPlan returns a plan without changes. The caller fills in uses, and then calls decideChanges.
func newNumberPlan(pools []pernode.Pool, nodes []*corev1.Node, lastSeenNumbers map[string]int) *numberPlan {
	p := &numberPlan{
		pools: pools, nodes: nodes, uses: map[nodeAndNumber]partUse{}, lastSeenNumbers: lastSeenNumbers,
		numbers: map[string]int{}, changes: map[string]numberChange{}, postponed: map[string]int{},
	}
	slices.SortFunc(p.nodes, func(x, y *corev1.Node) int { return strings.Compare(x.Name, y.Name) })
	for _, node := range nodes {
		if number, ok := v2beta1.NodeNumber(node.Labels); ok {
			p.numbers[node.Name] = number
		}
	}
	return p
}

// decideChanges fills in the changes. A node's former number comes first, so that no other node takes it.
func (p *numberPlan) decideChanges() {
	p.restoreLostNumbers()
	p.moveNodesToFreeParts()
	p.numberNewNodes()
}

func lacksNumberLabel(node *corev1.Node) bool {
	_, labeled := node.Labels[v2beta1.LabelNodeNumber]
	return !labeled
}

// hasAssignedNumber reports whether the controller has assigned the node's number.
func hasAssignedNumber(node *corev1.Node) bool {
	number, ok := v2beta1.NodeNumber(node.Labels)
	return ok && node.Annotations[assignedNumberAnnotation] == strconv.Itoa(number)
}

func (p *numberPlan) setNumber(change numberChange) {
	p.numbers[change.node.Name], p.changes[change.node.Name] = change.number, change
}

func (p *numberPlan) isSelectedByAnyPool(node *corev1.Node) bool {
	return slices.ContainsFunc(p.pools, func(pool pernode.Pool) bool { return selection.IsForNode(pool.SpiderIPPool, node) })
}

// countMissingParts returns how many of the node's pools have no part with this number.
func (p *numberPlan) countMissingParts(node *corev1.Node, number int) (missing int) {
	for _, pool := range p.pools {
		if number >= pool.Count && pool.Serves(node) {
			missing++
		}
	}
	return missing
}

// restoreLostNumbers gives each node without the label the number of a part that it has used. Where several
// numbers or nodes compete, the addresses of live pods count most.
func (p *numberPlan) restoreLostNumbers() {
	unlabeled, candidates := map[string]*corev1.Node{}, slices.Collect(maps.Keys(p.uses))
	for _, node := range p.nodes {
		if lacksNumberLabel(node) {
			unlabeled[node.Name] = node
		}
	}
	wasLastSeen := map[nodeAndNumber]int{}
	for name, number := range p.lastSeenNumbers {
		if key := (nodeAndNumber{name, number}); unlabeled[name] != nil {
			wasLastSeen[key], candidates = 1, append(candidates, key)
		}
	}
	candidates = slices.DeleteFunc(candidates, func(c nodeAndNumber) bool { return unlabeled[c.node] == nil })
	slices.SortFunc(candidates, func(x, y nodeAndNumber) int {
		a, b := p.uses[x], p.uses[y]
		return cmp.Or(b.ofLivePods-a.ofLivePods, wasLastSeen[y]-wasLastSeen[x], b.leased-a.leased, b.inEndpoints-a.inEndpoints,
			x.number-y.number, strings.Compare(x.node, y.node))
	})
	for _, c := range candidates {
		node := unlabeled[c.node]
		if _, numbered := p.numbers[c.node]; !numbered && p.needsFormerNumber(node, c.number) && !p.wouldSharePart(node, c.number) {
			p.setNumber(numberChange{node: node, number: c.number, restored: true, assigned: p.countMissingParts(node, c.number) > 0})
		}
	}
}

// needsFormerNumber reports whether a node without the label should get a former number again. A node that
// no pool selects may have been taken out on purpose. But if it has pods in the part, or has been registered
// again, it has probably lost its other labels too.
func (p *numberPlan) needsFormerNumber(node *corev1.Node, number int) bool {
	use := p.uses[nodeAndNumber{node.Name, number}]
	registeredAgain := slices.ContainsFunc(use.leaseUIDs, func(uid string) bool { return uid != string(node.UID) })
	return use.ofLivePods > 0 || registeredAgain || p.isSelectedByAnyPool(node)
}

// wouldSharePart reports whether another node has this number in one of the node's pools. Administrators may
// give one number to nodes that have no pool in common.
func (p *numberPlan) wouldSharePart(node *corev1.Node, number int) bool {
	usedPools := p.uses[nodeAndNumber{node.Name, number}].pools
	for _, other := range p.nodes {
		if its, ok := p.numbers[other.Name]; !ok || its != number {
			continue
		}
		isCommon := func(pool pernode.Pool) bool {
			isOwn := slices.Contains(usedPools, pool.Name) || selection.IsForNode(pool.SpiderIPPool, node)
			return isOwn && selection.IsForNode(pool.SpiderIPPool, other)
		}
		// A node that has only just got its number may not be selected yet.
		if _, changed := p.changes[other.Name]; changed || slices.ContainsFunc(p.pools, isCommon) {
			return true
		}
	}
	return false
}

// moveNodesToFreeParts gives a lower number to each node whose number lies beyond the last part of a pool,
// unless an administrator has set the number or the node's pods have addresses of its parts. A part is not
// free while a deleted Node has leases in it, because that Node may be about to register again.
func (p *numberPlan) moveNodesToFreeParts() {
	for _, node := range p.nodes {
		number, mayChange := p.numbers[node.Name], hasAssignedNumber(node) || p.changes[node.Name].assigned
		if !mayChange || p.countMissingParts(node, number) == 0 {
			continue
		}
		lower := p.findLowestFreeNumber(func(lessee string) bool { return lessee != node.Name })
		switch use := p.uses[nodeAndNumber{node.Name, number}]; {
		case p.countMissingParts(node, lower) >= p.countMissingParts(node, number):
		case use.ofLivePods+use.inEndpoints > 0:
			p.postponed[node.Name] = lower
		default:
			p.setNumber(numberChange{node: node, number: lower, assigned: true})
		}
	}
}

// numberNewNodes gives the lowest free numbers to the other nodes that a pool selects. The leases of a
// deleted Node do not keep its number, so that the node which replaces it gets its part.
func (p *numberPlan) numberNewNodes() {
	exists := map[string]bool{}
	for _, node := range p.nodes {
		exists[node.Name] = true
	}
	for _, node := range p.nodes {
		if _, numbered := p.numbers[node.Name]; !numbered && lacksNumberLabel(node) && p.isSelectedByAnyPool(node) {
			number := p.findLowestFreeNumber(func(lessee string) bool { return exists[lessee] })
			p.setNumber(numberChange{node: node, number: number, assigned: true})
		}
	}
}

// findLowestFreeNumber returns the lowest number that no node has, and in whose parts no node has leases.
// leasesCount selects the nodes whose leases count.
func (p *numberPlan) findLowestFreeNumber(leasesCount func(node string) bool) int {
	taken := make([]bool, len(p.numbers)+len(p.changes)+len(p.uses)+1)
	take := func(number int) {
		if number < len(taken) {
			taken[number] = true
		}
	}
	for _, number := range p.numbers {
		take(number)
	}
	for _, change := range p.changes {
		if former, ok := v2beta1.NodeNumber(change.node.Labels); ok {
			take(former) // The node has this number until the change is written.
		}
	}
	for key, use := range p.uses {
		if use.leased > 0 && leasesCount(key.node) {
			take(key.number)
		}
	}
	return slices.Index(taken, false)
}
