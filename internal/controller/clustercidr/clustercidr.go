// Package clustercidr finds the CIDRs of the cluster's pods and services. It writes them into the status of
// SpiderCoordinators, where the coordinator plugin of every node reads them. sources.go reads the objects
// that may record the CIDRs, such as kubeadm's ConfigMap. survey.go decides which of these objects apply.
package clustercidr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// defaultRefreshInterval is how often the pod and service CIDRs are looked up again. They hardly ever
	// change. A refresh costs at most a dozen reads, however many SpiderCoordinators exist. Without a
	// SpiderCoordinator nothing is read.
	defaultRefreshInterval = time.Minute
	// readErrorGracePeriod is how long reads of the pod and service CIDRs may fail before the status of
	// SpiderCoordinators reports the error. After that time, the CIDRs in the status may be stale.
	readErrorGracePeriod = time.Minute
)

// These are the keys of the work queue. Both keys cause the status of all SpiderCoordinators to be written.
const (
	queueKeyRefreshCIDRs = "survey" // This key makes the worker read the pod and service CIDRs again first.
	queueKeyWriteStatus  = "write"  // This key makes the worker reuse the CIDRs that it last read.
)

// reconciler maintains the status of SpiderCoordinators.
type reconciler struct {
	reconcile.Term
	sources cidrSources

	// lookup caches the pod and service CIDRs that were last found. failingSince is when reads of these CIDRs
	// began to fail. The queue has one worker, so these fields need no lock.
	lookup       *cachingCIDRFinder
	failingSince time.Time
}

// Config holds the settings of the duty. An empty field means the default.
type Config struct {
	// CiliumConfigMap is a namespace/name.
	CiliumConfigMap string
	// RefreshInterval is how often the networks are looked up again.
	RefreshInterval time.Duration
}

// Duty maintains the status of SpiderCoordinators.
func (c Config) Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	r := &reconciler{Term: t, sources: cidrSources{kube: t.Cluster.Kube(), ciliumConfig: cmp.Or(c.CiliumConfigMap, defaultCiliumConfigMapName)}}
	queue := reconcile.NewQueue[string](ctx, "coordinators")
	changed := func(_, _ *v2beta1.SpiderCoordinator) { queue.Add(queueKeyWriteStatus) }
	refresh := func(ctx context.Context) {
		for clock.Sleep(ctx, cmp.Or(c.RefreshInterval, defaultRefreshInterval), nil) {
			queue.Add(queueKeyRefreshCIDRs)
		}
	}
	return reconcile.Duty{
		Needs: []watch.Cache{r.Coordinators},
		Begin: func() error { return r.Coordinators.On(changed, nil) },
		Work:  append(queue.Workers(1, t.Log, r.reconcile), refresh),
	}
}

// reconcile writes the status of all SpiderCoordinators.
func (r *reconciler) reconcile(ctx context.Context, key string) (again bool, err error) {
	if key == queueKeyRefreshCIDRs || r.lookup == nil {
		r.lookup = newCachingCIDRFinder(r.sources)
	}
	var failed []error
	for _, sc := range r.Coordinators.All() {
		if sc.DeletionTimestamp != nil {
			failed = append(failed, r.removeFinalizer(ctx, sc))
			continue
		}
		status, err := r.desiredStatus(ctx, sc)
		if err == nil {
			err = r.updateStatus(ctx, sc, status)
		}
		failed = append(failed, err)
	}
	r.resetFailureTimerIfReadsSucceeded()
	err = errors.Join(failed...)
	return err != nil, err
}

// desiredStatus returns the status that a SpiderCoordinator should have. If a read fails, it returns the
// error, so that the current status stays. Once reads have been failing for readErrorGracePeriod, it instead
// returns a status that reports the error.
func (r *reconciler) desiredStatus(ctx context.Context, sc *v2beta1.SpiderCoordinator) (v2beta1.CoordinatorStatus, error) {
	pods, services, err := r.lookup.findPodAndServiceCIDRs(ctx, sc.Spec.PodCIDRType)
	switch undetermined, isFinal := errors.AsType[*undeterminedCIDRError](err); {
	case err == nil:
		return v2beta1.CoordinatorStatus{
			Phase: v2beta1.CoordinatorSynced, OverlayPodCIDR: formatNetworks(pods), ServiceCIDR: formatNetworks(services),
		}, nil
	case isFinal:
		return v2beta1.CoordinatorStatus{Phase: v2beta1.CoordinatorNotReady, Reason: undetermined.reason}, nil
	}
	if r.failingSince.IsZero() {
		r.failingSince = time.Now()
	}
	if time.Since(r.failingSince) < readErrorGracePeriod {
		return v2beta1.CoordinatorStatus{}, fmt.Errorf("find out the networks for SpiderCoordinator %s: %w", sc.Name, err)
	}
	return v2beta1.CoordinatorStatus{
		Phase: v2beta1.CoordinatorNotReady, Reason: fmt.Sprintf("the API server does not tell: %s", err),
	}, nil
}

// resetFailureTimerIfReadsSucceeded ends a series of failed reads, if no read has failed since its last call.
func (r *reconciler) resetFailureTimerIfReadsSucceeded() {
	if !r.lookup.readFailed {
		r.failingSince = time.Time{}
	}
	r.lookup.readFailed = false
}

func (r *reconciler) updateStatus(ctx context.Context, sc *v2beta1.SpiderCoordinator, status v2beta1.CoordinatorStatus) error {
	if equality.Semantic.DeepEqual(sc.Status, status) {
		return nil
	}
	next := sc.DeepCopy()
	next.Status = status
	if _, err := r.Cluster.Kinds().Coordinators().UpdateStatus(ctx, next, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("write the status of SpiderCoordinator %s: %w", sc.Name, reconcile.WrapIfWriteConflict(err))
	}
	r.Log.Info("status written", "coordinator", sc.Name, "phase", status.Phase, "reason", status.Reason)
	return nil
}

// removeFinalizer removes Spiderpool's finalizer from a SpiderCoordinator that is being deleted. Spiderpool
// adds the finalizer to every SpiderCoordinator and never removes it. Holdfast adds no finalizer, because the
// deletion needs no cleanup.
func (r *reconciler) removeFinalizer(ctx context.Context, sc *v2beta1.SpiderCoordinator) error {
	if !slices.Contains(sc.Finalizers, v2beta1.Finalizer) {
		return nil
	}
	left := slices.DeleteFunc(slices.Clone(sc.Finalizers), func(f string) bool { return f == v2beta1.Finalizer })
	if _, err := kube.PatchField(ctx, r.Cluster.Kinds().Coordinators(), sc, "metadata.finalizers", left); err != nil && !errors.Is(reconcile.WrapIfWriteConflict(err), lease.ErrConflict) {
		return fmt.Errorf("remove the finalizer of SpiderCoordinator %s: %w", sc.Name, err)
	}
	return nil // After a conflict, a watch event triggers the retry.
}

func formatNetworks(networks []netip.Prefix) []string {
	var texts []string
	for _, n := range networks {
		texts = append(texts, n.String())
	}
	return texts
}
