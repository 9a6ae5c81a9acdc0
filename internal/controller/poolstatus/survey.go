package poolstatus

import (
	"context"
	"time"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
)

// dueSurvey is a version of a pool, and the time after which a listing of pods must begin to serve its survey.
type dueSurvey struct {
	pool  *v2beta1.SpiderIPPool
	since time.Time
}

// surveyExistingPodAddresses runs a pool's survey: the search for addresses of the pool that pods already
// have. It does nothing if the pool is invalid or its survey is complete.
func (r *reconciler) surveyExistingPodAddresses(ctx context.Context, pool *v2beta1.SpiderIPPool) error {
	if _, invalid := r.poolAddresses(pool); invalid != nil || r.Surveyor.IsSurveyed(pool) {
		return nil
	}
	return r.Surveyor.SurveyPool(ctx, pool, r.surveyDueSince(pool), r.Nodes.All()...)
}

// conflictReviewInterval is how often the conflicts that a survey has found are looked at again.
const conflictReviewInterval = 30 * time.Second

// reviewConflicts takes the conflicts that have ended out of the pools' condition Surveyed.
func (r *reconciler) reviewConflicts(ctx context.Context) {
	for _, pool := range r.Pools.All() {
		if !survey.NamesConflicts(pool) {
			continue
		}
		if changed, err := r.Surveyor.ReviewConflicts(ctx, pool, r.Nodes.All()); changed {
			r.enqueue(pool.Name)
		} else if err != nil && ctx.Err() == nil {
			r.Log.Warn("look for the end of conflicts from before a pool's first use", "err", err)
		}
	}
}

// surveyDueSince returns when a pool's spec was first seen, by the event handler or by a worker. Before the pool's
// first survey, all specs with the same addresses count as one, so its defaults call for no further listing.
func (r *reconciler) surveyDueSince(pool *v2beta1.SpiderIPPool) time.Time {
	isNew := !r.Surveyor.NeedsNoFirstSurvey(pool)
	r.mu.Lock()
	defer r.mu.Unlock()
	due, known := r.dueSurveys[pool.Name]
	switch {
	case !known || due.pool.UID != pool.UID:
		due.since = time.Now()
	case due.pool.Generation >= pool.Generation:
		return due.since
	case !isNew || !haveSameAddresses(&due.pool.Spec, &pool.Spec):
		due.since = time.Now()
	}
	due.pool = &v2beta1.SpiderIPPool{Spec: pool.Spec} // The status is large.
	due.pool.UID, due.pool.Generation = pool.UID, pool.Generation
	r.dueSurveys[pool.Name] = due
	return due.since
}

// haveSameAddresses reports whether two specs are valid, and have the same addresses.
func haveSameAddresses(x, y *v2beta1.IPPoolSpec) bool {
	ofX, errX := x.Addresses()
	ofY, errY := y.Addresses()
	return errX == nil && errY == nil && ofX.Equal(ofY)
}
