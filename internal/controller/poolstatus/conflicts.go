package poolstatus

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
)

// shownConflicts is how many broken rules a condition lists.
const shownConflicts = 3

// conflicts are the rules that a pool breaks, as text. key has the versions of the pools that
// they were found in.
type conflicts struct {
	key, text string
}

// poolChanged queues a pool, and if its spec has changed, those that may overlap it as well.
func (r *reconciler) poolChanged(was, is *v2beta1.SpiderIPPool) {
	if was == nil || was.UID != is.UID || was.Generation != is.Generation {
		r.mu.Lock()
		r.seen[is.Name] = time.Now()
		r.mu.Unlock()
		subnet, _ := is.Spec.Prefix() // an invalid one overlaps nothing
		r.subnets.put(is.Name, subnet)
		r.enqueueNeighbours(is)
	}
	r.enqueue(is.Name)
}

func (r *reconciler) poolGone(was *v2beta1.SpiderIPPool) {
	r.mu.Lock()
	delete(r.written, was.Name)
	delete(r.parsed, was.Name)
	delete(r.conflicts, was.Name)
	delete(r.seen, was.Name)
	r.mu.Unlock()
	r.surveyor.Forget(was.Name)
	r.poolDefaults.forget(was.Name)
	r.subnets.put(was.Name, netip.Prefix{})
	r.enqueue(was.Name) // its metrics go after the work that is under way
	r.enqueueNeighbours(was)
}

func (r *reconciler) enqueueNeighbours(of *v2beta1.SpiderIPPool) {
	for _, other := range r.neighbours(of) {
		r.enqueue(other.Name)
	}
}

// neighbours returns the other pools whose subnets overlap that of the pool, ordered by name.
func (r *reconciler) neighbours(of *v2beta1.SpiderIPPool) []v2beta1.SpiderIPPool {
	subnet, err := of.Spec.Prefix()
	if err != nil {
		return nil
	}
	var near []v2beta1.SpiderIPPool
	for _, name := range r.subnets.overlapping(subnet) {
		if p, ok := r.pools.Get(name); ok && name != of.Name {
			near = append(near, *p)
		}
	}
	return near
}

// setConflicting shows the rules for which the webhook would refuse the pool if it were
// applied now. The pool exists in spite of them if no agent answered the webhook, or if the
// other pool was applied at the same moment. An invalid pool is not judged by them.
func (r *reconciler) setConflicting(pool *v2beta1.SpiderIPPool, invalid error) {
	c := metav1.Condition{
		Type: v2beta1.ConditionConflicting, Status: metav1.ConditionFalse, Reason: "RulesKept", Message: "no rule is broken",
	}
	if invalid == nil {
		if text := r.conflictsOf(pool); text != "" {
			c.Status, c.Reason, c.Message = metav1.ConditionTrue, "RuleBroken", text
		}
	}
	setCondition(pool, metav1.ConditionFalse, c)
}

// conflictsOf returns the rules that a pool breaks. It judges the pool again only if it or a
// neighbour has changed: pools are counted far more often.
func (r *reconciler) conflictsOf(pool *v2beta1.SpiderIPPool) string {
	near := r.neighbours(pool)
	var key strings.Builder
	for _, p := range append(slices.Clone(near), *pool) {
		fmt.Fprint(&key, p.UID, " ", p.Generation, " ", p.DeletionTimestamp != nil, ";")
	}
	r.mu.Lock()
	known := r.conflicts[pool.Name]
	r.mu.Unlock()
	if known.key == key.String() {
		return known.text
	}
	known = conflicts{key: key.String()}
	if errs := admission.Pool(pool, nil, near, r.settings.Rules); len(errs) > 0 {
		known.text = errs[:min(len(errs), shownConflicts)].ToAggregate().Error()
	}
	r.mu.Lock()
	r.conflicts[pool.Name] = known
	r.mu.Unlock()
	return known.text
}
