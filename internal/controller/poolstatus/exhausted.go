package poolstatus

import (
	"fmt"
	"net/netip"
	"slices"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// setCountsAndExhaustedCondition records the pool's address counts in its status and in the metrics, and sets
// the Exhausted condition. A pool with an invalid spec gets no counts. A pool is exhausted if all its
// addresses are leased or pinned. But while nodes still hold unused addresses, it counts as exhausted only if
// pods are waiting. The same holds for an automatic pool, which is full by design.
func (r *reconciler) setCountsAndExhaustedCondition(pool *v2beta1.SpiderIPPool, addrs, usable *netipx.IPSet, pods map[netip.Addr]v2beta1.Allocation, specErr error) {
	c := metav1.Condition{
		Type: v2beta1.ConditionExhausted, Status: metav1.ConditionFalse, Reason: "AddressesLeft", Message: "a further pod gets an address",
	}
	status := &pool.Status
	status.FreeIPCount, status.HeldIPCount, status.WaitingPodCount = nil, nil, nil
	if specErr != nil {
		r.Metrics.ForgetPool(pool.Name)
		setCondition(pool, metav1.ConditionFalse, c)
		return
	}
	use := countUsage(pool.Spec.PerNode, addrs, usable, pods, r.blocksOf(addrs))
	r.Metrics.SetPoolCounts(pool.Name, use)
	r.Metrics.SetPoolAutomatic(pool.Name, application.IsAutomatic(pool))
	status.FreeIPCount, status.HeldIPCount = &use.Free, &use.Held
	r.mu.Lock()
	waiting := r.waitingPods[pool.Name]
	r.mu.Unlock()
	nextPodWaits := use.Held == 0 || waiting > 0
	if application.IsAutomatic(pool) {
		nextPodWaits = waiting > 0
		c.Reason, c.Message = "NoPodWaits", "no pod waits for an address"
	}
	if isScarceConditionTrue(pool) && nextPodWaits {
		c.Status, c.Reason = metav1.ConditionTrue, "NoAddressLeft"
		c.Message = describeExhaustion(pool) + ". The condition Scarce names addresses that are not released automatically"
		status.WaitingPodCount = &waiting
	}
	setCondition(pool, metav1.ConditionFalse, c)
}

// describeExhaustion says that a pool is exhausted, and how it gets more addresses.
func describeExhaustion(pool *v2beta1.SpiderIPPool) string {
	if !application.IsAutomatic(pool) {
		return "the pool is exhausted, so the next pod waits until an address is released: add addresses to spec.ips"
	}
	key := application.KeyOfPool(pool)
	return fmt.Sprintf("the pool is exhausted, and pods wait: raise the annotation %s in the pod template of %s, "+
		"unless the events of that workload say that SpiderSubnet %s gives it no more", application.SizeAnnotation, key.Application, key.Subnet)
}

func isScarceConditionTrue(pool *v2beta1.SpiderIPPool) bool {
	return meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionScarce)
}

// conditionsForAgents returns the conditions of a pool that agents act on: all except Exhausted, which may
// change whenever a pod starts or ends.
func conditionsForAgents(conditions []metav1.Condition) []metav1.Condition {
	return slices.DeleteFunc(slices.Clone(conditions), func(c metav1.Condition) bool { return c.Type == v2beta1.ConditionExhausted })
}

// recordExhaustionEvent records an event when a pool becomes exhausted, and when it has addresses again.
func (r *reconciler) recordExhaustionEvent(was, is *v2beta1.SpiderIPPool) {
	c := meta.FindStatusCondition(is.Status.Conditions, v2beta1.ConditionExhausted)
	before := meta.IsStatusConditionTrue(was.Status.Conditions, v2beta1.ConditionExhausted)
	if c == nil || before == (c.Status == metav1.ConditionTrue) {
		return
	}
	kind := corev1.EventTypeWarning
	if before {
		kind = corev1.EventTypeNormal
	}
	r.Events.Event(reconcile.PoolReference(is), kind, c.Reason, c.Message)
}
