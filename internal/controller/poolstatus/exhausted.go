package poolstatus

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// waitingPeriod is how often the pods that wait for addresses are counted, while a pool has none left.
const waitingPeriod = 10 * time.Second

// setUsage shows how many addresses of a pool are left, in its status and in the metrics, and whether a
// further pod gets one. A pool whose spec is invalid has no numbers. While nodes hold addresses, the
// pool is used out only if pods wait all the same.
func (r *reconciler) setUsage(pool *v2beta1.SpiderIPPool, addrs *netipx.IPSet, pods map[netip.Addr]v2beta1.Allocation, invalid error) {
	c := metav1.Condition{
		Type: v2beta1.ConditionExhausted, Status: metav1.ConditionFalse, Reason: "AddressesLeft", Message: "a further pod gets an address",
	}
	status := &pool.Status
	status.FreeIPCount, status.HeldIPCount, status.WaitingPodCount = nil, nil, nil
	if invalid != nil {
		r.metrics.Forget(pool.Name)
		setCondition(pool, metav1.ConditionFalse, c)
		return
	}
	use := r.usageOf(pool.Spec.PerNode, addrs, pods)
	r.metrics.Set(pool.Name, use)
	status.FreeIPCount, status.HeldIPCount = &use.Free, &use.Held
	r.mu.Lock()
	waiting := r.waiting[pool.Name]
	r.mu.Unlock()
	if isScarce(pool) && (use.Held == 0 || waiting > 0) {
		c.Status, c.Reason = metav1.ConditionTrue, "NoAddressLeft"
		c.Message = "the pool is exhausted, so the next pod waits until an address is released: add addresses to spec.ips. The condition Scarce names addresses that are not released automatically"
		status.WaitingPodCount = &waiting
	}
	setCondition(pool, metav1.ConditionFalse, c)
}

func isScarce(pool *v2beta1.SpiderIPPool) bool {
	return meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionScarce)
}

// forAgents returns the conditions that agents act on. Exhausted may change with each pod.
func forAgents(all []metav1.Condition) []metav1.Condition {
	return slices.DeleteFunc(slices.Clone(all), func(c metav1.Condition) bool { return c.Type == v2beta1.ConditionExhausted })
}

// reportExhausted writes an event when a pool has no address left, and when it has some again.
func (r *reconciler) reportExhausted(was, is *v2beta1.SpiderIPPool) {
	c := meta.FindStatusCondition(is.Status.Conditions, v2beta1.ConditionExhausted)
	before := meta.IsStatusConditionTrue(was.Status.Conditions, v2beta1.ConditionExhausted)
	if c == nil || before == (c.Status == metav1.ConditionTrue) {
		return
	}
	kind := corev1.EventTypeWarning
	if before {
		kind = corev1.EventTypeNormal
	}
	r.events.Event(referenceTo(is), kind, c.Reason, c.Message)
}

func referenceTo(pool *v2beta1.SpiderIPPool) *corev1.ObjectReference {
	return &corev1.ObjectReference{APIVersion: v2beta1.GroupVersion().String(), Kind: "SpiderIPPool", Name: pool.Name, UID: pool.UID}
}

// countWaiting counts the pods that wait for addresses, and queues the pools whose number has changed.
func (r *reconciler) countWaiting(ctx context.Context) {
	counted, err := r.waitingPods(ctx)
	if err != nil {
		if ctx.Err() == nil {
			r.log.Warn("count the pods that wait for addresses", "err", err)
		}
		return
	}
	r.mu.Lock()
	before := r.waiting
	r.waiting = counted
	r.mu.Unlock()
	either := map[string]int64{}
	maps.Copy(either, before)
	maps.Copy(either, counted)
	for pool := range either {
		if before[pool] != counted[pool] {
			r.enqueue(pool)
		}
	}
}
