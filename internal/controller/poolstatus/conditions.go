package poolstatus

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// setCondition sets a condition of a pool. normal is its status if all is well: then a
// condition that the pool does not have is not added. An empty normal adds it in any case.
func setCondition(pool *v2beta1.SpiderIPPool, normal metav1.ConditionStatus, c metav1.Condition) {
	c.ObservedGeneration = pool.Generation
	if c.Status != normal || meta.FindStatusCondition(pool.Status.Conditions, c.Type) != nil {
		meta.SetStatusCondition(&pool.Status.Conditions, c)
	}
}

// shownUnusable is how many addresses the condition Usable names: each of a thousand nodes may have one.
const shownUnusable = 10

// setUsable shows whether the spec is valid, and which of its addresses no pod can have. ofNodes
// are those that interfaces of nodes have, and invalid is why the spec is not valid.
func setUsable(pool *v2beta1.SpiderIPPool, ofNodes []v2beta1.Unusable, invalid error) {
	c := metav1.Condition{
		Type: v2beta1.ConditionUsable, Status: metav1.ConditionTrue, Reason: "SpecUnderstood", Message: "the spec is valid",
	}
	normal := metav1.ConditionTrue
	if unusable := slices.Concat(pool.Spec.Unusable(), ofNodes); len(unusable) > 0 {
		var texts []string
		for _, u := range unusable[:min(len(unusable), shownUnusable)] {
			texts = append(texts, fmt.Sprintf("%s (%s)", u.Addr, u.Why))
		}
		if more := len(unusable) - shownUnusable; more > 0 {
			texts = append(texts, fmt.Sprintf("%d more", more))
		}
		c.Message += "; no pod gets " + strings.Join(texts, " or ")
		normal = "" // the condition is shown in any case
	}
	if invalid != nil {
		c.Status, c.Reason, c.Message = metav1.ConditionFalse, "SpecRefused", invalid.Error()
	}
	setCondition(pool, normal, c)
}

// setSurveyed shows that the addresses are known which pods had before the pool's first use.
// Agents lease addresses of the pool from then on.
func (r *reconciler) setSurveyed(pool *v2beta1.SpiderIPPool) {
	if found, ok := r.surveyor.Result(pool); ok {
		setCondition(pool, "", metav1.Condition{
			Type: v2beta1.ConditionSurveyed, Status: metav1.ConditionTrue, Reason: "PodsListed", Message: found,
		})
	}
}

// setScarce shows whether all addresses are leased or pinned. Then agents yield the leases
// that they do not use.
func (r *reconciler) setScarce(pool *v2beta1.SpiderIPPool, addrs *netipx.IPSet, invalid error) {
	c := metav1.Condition{
		Type: v2beta1.ConditionScarce, Status: metav1.ConditionFalse,
		Reason: "AddressesLeft", Message: "there are addresses that no node leases",
	}
	if invalid == nil && allTaken(r.withoutReserved(addrs), int(r.blockCount.Load()), r.taken) {
		c.Status, c.Reason = metav1.ConditionTrue, "EverythingLeased"
		c.Message = "every address is leased by a node or kept for a StatefulSet's pod: nodes give up the addresses that they only hold"
		if withheld := r.withheld(addrs).String(); withheld != "" {
			c.Message += v2beta1.ScarceBecause + withheld
		}
	}
	setCondition(pool, metav1.ConditionFalse, c)
}

// answers reports whether the kubelet of a node answers.
func (r *reconciler) answers(name string) bool {
	node, ok := r.Nodes.Get(name)
	return !ok || cluster.Answers(node) // the leases of a Node that is gone end soon
}

// nodeChanged queues the pools without addresses left when a kubelet has fallen silent or
// answers again. A node with new labels may need a number, or share a part.
func (r *reconciler) nodeChanged(was, is *corev1.Node) {
	relabeled := was == nil || !maps.Equal(was.Labels, is.Labels)
	if relabeled {
		r.numbers.AddAfter(struct{}{}, gathering)
	}
	if !relabeled && cluster.NodeReady(was) == cluster.NodeReady(is) {
		return
	}
	for _, pool := range r.pools.All() {
		if meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionScarce) || relabeled && pool.Spec.PerNode != nil {
			r.enqueue(pool.Name)
		}
	}
}

// allTaken reports whether there are addresses and each is leased or pinned. blocks is the
// number of blocks, and taken returns the addresses taken in the block at a prefix.
func allTaken(addrs *netipx.IPSet, blocks int, taken func(netip.Prefix) lease.Set) bool {
	if !fitsInto(addrs, blocks) || len(addrs.Ranges()) == 0 {
		return false
	}
	for p := range ipblock.Prefixes(addrs) {
		has := taken(p)
		for addr := p.Addr(); p.Contains(addr); addr = addr.Next() {
			if addrs.Contains(addr) && !has.Has(lease.Offset(addr)) {
				return false
			}
		}
	}
	return true
}

// withoutReserved returns the addresses that no SpiderReservedIP excludes. One that is being
// deleted excludes nothing.
func (r *reconciler) withoutReserved(addrs *netipx.IPSet) *netipx.IPSet {
	var b netipx.IPSetBuilder
	b.AddSet(addrs)
	for _, key := range r.reserved.GetStore().ListKeys() {
		reserved, ok := r.reserved.Get(key)
		if !ok || reserved.DeletionTimestamp != nil {
			continue
		}
		// An invalid one excludes nothing; the agents report it.
		if set, _ := reserved.Spec.Addresses(); set != nil {
			b.RemoveSet(set)
		}
	}
	left, err := b.IPSet()
	if err != nil {
		return addrs
	}
	return left
}

// taken returns the addresses that are taken in the block at the prefix.
func (r *reconciler) taken(prefix netip.Prefix) lease.Set {
	b, ok := r.Blocks.Get(lease.Name(prefix))
	if !ok {
		return 0
	}
	return b.Taken()
}
