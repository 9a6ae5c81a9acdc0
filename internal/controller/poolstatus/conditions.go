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

// setCondition sets a condition of a pool. normal is the condition's healthy status: a healthy condition is
// only updated, never added. If normal is empty, the condition is always added.
func setCondition(pool *v2beta1.SpiderIPPool, normal metav1.ConditionStatus, c metav1.Condition) {
	c.ObservedGeneration = pool.Generation
	if c.Status != normal || meta.FindStatusCondition(pool.Status.Conditions, c.Type) != nil {
		meta.SetStatusCondition(&pool.Status.Conditions, c)
	}
}

// maxListedUnusable is how many addresses the Usable condition lists. Each of a thousand nodes may make one
// address unusable.
const maxListedUnusable = 10

// setUsable sets the Usable condition, which reports whether the spec is valid and which addresses no pod can
// get. nodeAddrs are the addresses of the nodes' own interfaces, and invalid is the spec's error, if any.
func setUsable(pool *v2beta1.SpiderIPPool, nodeAddrs []v2beta1.Unusable, invalid error) {
	c := metav1.Condition{
		Type: v2beta1.ConditionUsable, Status: metav1.ConditionTrue, Reason: "SpecUnderstood", Message: "the spec is valid",
	}
	normal := metav1.ConditionTrue
	if unusable := slices.Concat(pool.Spec.Unusable(), nodeAddrs); len(unusable) > 0 {
		var texts []string
		for _, u := range unusable[:min(len(unusable), maxListedUnusable)] {
			texts = append(texts, fmt.Sprintf("%s (%s)", u.Addr, u.Why))
		}
		if more := len(unusable) - maxListedUnusable; more > 0 {
			texts = append(texts, fmt.Sprintf("%d more", more))
		}
		c.Message += "; no pod gets " + strings.Join(texts, " or ")
		normal = "" // The condition is added even though it is healthy.
	}
	if invalid != nil {
		c.Status, c.Reason, c.Message = metav1.ConditionFalse, "SpecRefused", invalid.Error()
	}
	setCondition(pool, normal, c)
}

// setSurveyed sets the Surveyed condition once the survey has found the addresses that pods had before the
// pool's first use. Agents lease addresses of the pool from then on.
func (r *reconciler) setSurveyed(pool *v2beta1.SpiderIPPool) {
	if found, ok := r.surveyor.Result(pool); ok {
		setCondition(pool, "", metav1.Condition{
			Type: v2beta1.ConditionSurveyed, Status: metav1.ConditionTrue, Reason: "PodsListed", Message: found,
		})
	}
}

// setScarce sets the Scarce condition, which is true if every address is leased or pinned. Agents then yield
// the leases that they do not use.
func (r *reconciler) setScarce(pool *v2beta1.SpiderIPPool, addrs *netipx.IPSet, invalid error) {
	c := metav1.Condition{
		Type: v2beta1.ConditionScarce, Status: metav1.ConditionFalse,
		Reason: "AddressesLeft", Message: "there are addresses that no node leases",
	}
	if invalid == nil && allTaken(r.withoutReserved(addrs), int(r.blockCount.Load()), r.takenInBlock) {
		c.Status, c.Reason = metav1.ConditionTrue, "EverythingLeased"
		c.Message = "every address is leased by a node or kept for a StatefulSet's pod: nodes give up the addresses that they only hold"
		if withheld := r.countWithheld(addrs).String(); withheld != "" {
			c.Message += v2beta1.ScarceBecause + withheld
		}
	}
	setCondition(pool, metav1.ConditionFalse, c)
}

// isNodeResponsive reports whether the node's kubelet responds. A deleted Node counts as responsive.
func (r *reconciler) isNodeResponsive(name string) bool {
	node, ok := r.Nodes.Get(name)
	return !ok || cluster.Answers(node) // The leases of a deleted Node end soon.
}

// nodeChanged queues the scarce pools when a kubelet stops or resumes responding. A change of labels also
// queues the node numbering and the pools with spec.perNode, because the node may now need a number, or have
// the same number as another node.
func (r *reconciler) nodeChanged(was, is *corev1.Node) {
	relabeled := was == nil || !maps.Equal(was.Labels, is.Labels)
	if relabeled {
		r.numberingQueue.AddAfter(struct{}{}, batchDelay)
	}
	if !relabeled && cluster.NodeReady(was) == cluster.NodeReady(is) {
		return
	}
	for _, pool := range r.pools.All() {
		partsMayChange := relabeled && pool.Spec.PerNode != nil
		if isScarce(pool) || partsMayChange {
			r.enqueue(pool.Name)
		}
	}
}

// allTaken reports whether addrs is not empty and every address in it is leased or pinned. blocks is the
// number of existing blocks, and taken returns the leased or pinned addresses of one block.
func allTaken(addrs *netipx.IPSet, blocks int, taken func(netip.Prefix) lease.Set) bool {
	if !fitsInBlocks(addrs, blocks) || len(addrs.Ranges()) == 0 {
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

// withoutReserved returns the addresses that no SpiderReservedIP excludes. A SpiderReservedIP that is being
// deleted excludes nothing.
func (r *reconciler) withoutReserved(addrs *netipx.IPSet) *netipx.IPSet {
	var b netipx.IPSetBuilder
	b.AddSet(addrs)
	for _, key := range r.reservedIPs.GetStore().ListKeys() {
		reserved, ok := r.reservedIPs.Get(key)
		if !ok || reserved.DeletionTimestamp != nil {
			continue
		}
		// An invalid SpiderReservedIP excludes nothing. The agents report it.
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

// takenInBlock returns the leased or pinned addresses of the block with this prefix.
func (r *reconciler) takenInBlock(prefix netip.Prefix) lease.Set {
	b, ok := r.Blocks.Get(lease.Name(prefix))
	if !ok {
		return 0
	}
	return b.Taken()
}
