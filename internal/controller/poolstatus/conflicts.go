package poolstatus

import (
	"fmt"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// maxListedConflicts is how many violated rules the Conflicting condition lists.
const maxListedConflicts = 3

// cachedConflictMessage caches the message that lists a pool's rule violations. key identifies the versions of the
// pools and SpiderSubnets from which the message was computed.
type cachedConflictMessage struct {
	key, text string
}

// poolChanged queues a pool. If its spec has changed, it also queues the pools that may overlap it.
func (r *reconciler) poolChanged(was, is *v2beta1.SpiderIPPool) {
	if was == nil || was.UID != is.UID || was.Generation != is.Generation {
		r.surveyDueSince(is)
		r.mu.Lock()
		r.specSeenAt[is.Name] = time.Now()
		delete(r.poolsToRecreate, is.Name)
		r.mu.Unlock()
		r.enqueuePoolsWithOverlappingSubnet(is)
	}
	r.enqueue(is.Name)
}

func (r *reconciler) poolDeleted(was *v2beta1.SpiderIPPool) {
	r.mu.Lock()
	delete(r.lastStatusWrite, was.Name)
	delete(r.addressesByPool, was.Name)
	delete(r.conflicts, was.Name)
	delete(r.specSeenAt, was.Name)
	delete(r.dueSurveys, was.Name)
	if isDeletionCanceled(was) {
		r.poolsToRecreate[was.Name] = was
	}
	r.mu.Unlock()
	r.Surveyor.ForgetPool(was.Name)
	r.poolDefaults.attemptsToSkip.Delete(was.Name)
	r.enqueue(was.Name) // The worker deletes the pool's metrics, after any reconcile in progress.
	r.enqueuePoolsWithOverlappingSubnet(was)
}

// spiderSubnetChanged queues the pools in the old and the new network of a SpiderSubnet, unless only its status or
// metadata has changed. was is nil for a new SpiderSubnet.
func (r *reconciler) spiderSubnetChanged(was, is *v2beta1.SpiderSubnet) {
	if was == nil || was.UID != is.UID || was.Generation != is.Generation {
		r.enqueuePoolsOfSpiderSubnet(was)
		r.enqueuePoolsOfSpiderSubnet(is)
	}
}

func (r *reconciler) enqueuePoolsOfSpiderSubnet(s *v2beta1.SpiderSubnet) {
	if s != nil {
		r.enqueuePoolsWithOverlappingSubnet(&v2beta1.SpiderIPPool{Spec: *s.Spec.AsPool()})
	}
}

func (r *reconciler) enqueuePoolsWithOverlappingSubnet(pool *v2beta1.SpiderIPPool) {
	for _, other := range r.poolsWithOverlappingSubnet(pool) {
		r.enqueue(other.Name)
	}
}

// poolsWithOverlappingSubnet returns the other pools whose subnets overlap this pool's subnet, ordered by name.
func (r *reconciler) poolsWithOverlappingSubnet(pool *v2beta1.SpiderIPPool) (near []v2beta1.SpiderIPPool) {
	subnet, err := pool.Spec.Prefix()
	if err != nil {
		return nil
	}
	for _, p := range r.Pools.Overlapping(subnet) {
		if p.Name != pool.Name {
			near = append(near, *p)
		}
	}
	return near
}

// setConflictingCondition sets the Conflicting condition, which lists the reasons why the webhook would reject the
// pool if it were applied now. Such a pool can exist if the webhook was unreachable, or if a conflicting pool
// was applied at the same moment. A pool with an invalid spec is not checked.
func (r *reconciler) setConflictingCondition(pool *v2beta1.SpiderIPPool, specErr error) {
	c := metav1.Condition{
		Type: v2beta1.ConditionConflicting, Status: metav1.ConditionFalse, Reason: "RulesKept", Message: "no rule is broken",
	}
	if specErr == nil {
		if text := r.describeConflicts(pool); text != "" {
			c.Status, c.Reason, c.Message = metav1.ConditionTrue, "RuleBroken", text
		}
	}
	setCondition(pool, metav1.ConditionFalse, c)
}

// describeConflicts returns a message that lists the webhook's rules that a pool violates. The message is
// cached until the pool, or a pool or SpiderSubnet with an overlapping network, changes. The cache pays off because
// the status is computed far more often than specs change.
func (r *reconciler) describeConflicts(pool *v2beta1.SpiderIPPool) string {
	near := r.poolsWithOverlappingSubnet(pool)
	var key strings.Builder
	for _, p := range append(slices.Clone(near), *pool) {
		fmt.Fprint(&key, p.UID, " ", p.Generation, " ", p.DeletionTimestamp != nil, ";")
	}
	subnets := r.Subnets.Overlapping(reconcile.ParseNetwork(pool.Spec.Subnet)...)
	for _, s := range subnets {
		fmt.Fprint(&key, s.UID, " ", s.Generation, " ", s.Name == pool.Labels[application.LabelSubnet], ";")
	}
	r.mu.Lock()
	known := r.conflicts[pool.Name]
	r.mu.Unlock()
	if known.key == key.String() {
		return known.text
	}
	known = cachedConflictMessage{key: key.String()}
	errs := append(admission.ValidatePoolInSubnets(pool, nil, subnets), admission.ValidatePool(pool, nil, near, r.settings.Rules)...)
	if len(errs) > 0 {
		known.text = errs[:min(len(errs), maxListedConflicts)].ToAggregate().Error()
	}
	r.mu.Lock()
	r.conflicts[pool.Name] = known
	r.mu.Unlock()
	return known.text
}
