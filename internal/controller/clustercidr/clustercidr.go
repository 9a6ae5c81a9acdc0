// Package clustercidr finds the networks of the cluster's pods and services and writes them into
// the status of SpiderCoordinators, where the coordinator plugin of every node reads them.
// sources.go reads the places that can have them, and survey.go decides which of them apply.
package clustercidr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// period is how often the networks are looked up again, unless it is configured. They
	// hardly ever change. A look-up costs a handful of reads, a dozen at most, for any
	// number of SpiderCoordinators, and none without one.
	period = time.Minute
	// patience is how long a failing read is only retried. After that the status has the
	// error, because the networks in it may be wrong by then.
	patience = time.Minute
)

// The keys of the queue. Both write the status of all SpiderCoordinators.
const (
	keySurvey = "survey" // after new reads
	keyWrite  = "write"  // from what was read before
)

// reconciler keeps the status of SpiderCoordinators.
type reconciler struct {
	client   *crds.Coordinators
	informer watch.Informer[*v2beta1.SpiderCoordinator]
	sources  sources
	queue    reconcile.Queue[string]
	log      *slog.Logger

	// One key is processed at a time, so these need no lock. survey has the results of the
	// last look-up, and failing is since when reads have failed.
	survey  *survey
	failing time.Time
}

// Run keeps the status of SpiderCoordinators until ctx ends. ciliumConfig is namespace/name of
// Cilium's ConfigMap, empty for the usual one. interval is how often the networks are looked up
// again, zero for a minute.
func Run(ctx context.Context, c *cluster.Client, ciliumConfig string, interval time.Duration, log *slog.Logger) {
	r := &reconciler{
		client:   c.Kinds().Coordinators(),
		informer: reconcile.NewCache(c.Kinds().Coordinators(), &v2beta1.SpiderCoordinator{}, nil),
		sources:  sources{kube: c.Kube(), ciliumConfig: cmp.Or(ciliumConfig, defaultCiliumConfig)},
		queue:    reconcile.NewQueue[string]("coordinators"),
		log:      log,
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { r.informer.RunWithContext(ctx) })
	if !watch.Synced(ctx, r.informer) {
		return
	}
	err := r.informer.On(
		func(_, _ *v2beta1.SpiderCoordinator) { r.queue.Add(keyWrite) },
		func(*v2beta1.SpiderCoordinator) {})
	if err != nil {
		log.Error("cannot begin", "err", err)
		return
	}
	wg.Go(func() { r.surveyEvery(ctx, cmp.Or(interval, period)) })
	r.queue.Work(ctx, 1, log, r.reconcile)
}

func (r *reconciler) surveyEvery(ctx context.Context, interval time.Duration) {
	for clock.Sleep(ctx, interval, nil) {
		r.queue.Add(keySurvey)
	}
}

// reconcile writes the status of all SpiderCoordinators.
func (r *reconciler) reconcile(ctx context.Context, key string) (again bool, err error) {
	if key == keySurvey || r.survey == nil {
		r.survey = newSurvey(r.sources)
	}
	var failed []error
	for _, sc := range r.informer.All() {
		if sc.DeletionTimestamp != nil {
			failed = append(failed, r.finalize(ctx, sc))
			continue
		}
		status, err := r.statusOf(ctx, sc)
		if err == nil {
			err = r.write(ctx, sc, status)
		}
		failed = append(failed, err)
	}
	r.endPass()
	err = errors.Join(failed...)
	return err != nil, err
}

// statusOf returns the status that a SpiderCoordinator must have, or an error while a failing read
// is only retried.
func (r *reconciler) statusOf(ctx context.Context, sc *v2beta1.SpiderCoordinator) (v2beta1.CoordinatorStatus, error) {
	pods, services, err := r.survey.networks(ctx, sc.Spec.PodCIDRType)
	var unfound *unfoundError
	switch {
	case err == nil:
		return v2beta1.CoordinatorStatus{
			Phase: v2beta1.CoordinatorSynced, OverlayPodCIDR: textsOf(pods), ServiceCIDR: textsOf(services),
		}, nil
	case errors.As(err, &unfound):
		return v2beta1.CoordinatorStatus{Phase: v2beta1.CoordinatorNotReady, Reason: unfound.reason}, nil
	}
	if r.failing.IsZero() {
		r.failing = time.Now()
	}
	if time.Since(r.failing) < patience {
		return v2beta1.CoordinatorStatus{}, fmt.Errorf("find out the networks for SpiderCoordinator %s: %w", sc.Name, err)
	}
	return v2beta1.CoordinatorStatus{
		Phase: v2beta1.CoordinatorNotReady, Reason: fmt.Sprintf("the API server does not tell: %s", err),
	}, nil
}

// endPass resets failing if no read has failed since the last call.
func (r *reconciler) endPass() {
	if !r.survey.failed {
		r.failing = time.Time{}
	}
	r.survey.failed = false
}

func (r *reconciler) write(ctx context.Context, sc *v2beta1.SpiderCoordinator, status v2beta1.CoordinatorStatus) error {
	if equality.Semantic.DeepEqual(sc.Status, status) {
		return nil
	}
	next := sc.DeepCopy()
	next.Status = status
	if _, err := r.client.UpdateStatus(ctx, next, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("write the status of SpiderCoordinator %s: %w", sc.Name, reconcile.WriteError(err))
	}
	r.log.Info("status written", "coordinator", sc.Name, "phase", status.Phase, "reason", status.Reason)
	return nil
}

// finalize removes Spiderpool's finalizer from a SpiderCoordinator that is being deleted.
// Spiderpool adds one to each and has nothing that removes it. Holdfast adds none, because nothing
// has to be done before the object goes.
func (r *reconciler) finalize(ctx context.Context, sc *v2beta1.SpiderCoordinator) error {
	if !slices.Contains(sc.Finalizers, v2beta1.Finalizer) {
		return nil
	}
	left := slices.DeleteFunc(slices.Clone(sc.Finalizers), func(f string) bool { return f == v2beta1.Finalizer })
	if _, err := kube.Patch(ctx, r.client, sc, "metadata.finalizers", left); err != nil && !errors.Is(reconcile.WriteError(err), lease.ErrConflict) {
		return fmt.Errorf("remove the finalizer of SpiderCoordinator %s: %w", sc.Name, err)
	}
	return nil // after a conflict, an event will follow
}

func textsOf(networks []netip.Prefix) []string {
	var texts []string
	for _, n := range networks {
		texts = append(texts, n.String())
	}
	return texts
}
