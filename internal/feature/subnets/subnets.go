// Package subnets maintains SpiderSubnets as the frames of pools. It computes their status and metrics from the
// pools, limits how often a status is written (status.go), and lets pools join and leave a SpiderSubnet
// (membership.go). It also applies the defaults that the webhook could not, and removes Spiderpool's finalizer.
//
// The status is never an input, so a false entry disappears with the next write. Every rule comes from package
// admission, so the webhook and this package never undo each other's work.
package subnets

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// reconciler maintains SpiderSubnets. It reads only the shared caches, and sends requests only to change an object.
type reconciler struct {
	*reconcile.Caches
	kinds   *crds.Clients
	rules   admission.Rules
	metrics *metrics.Cluster
	// subnetQueue and poolQueue hold the names of SpiderSubnets, and of the pools that may have to join or leave one.
	subnetQueue, poolQueue reconcile.Queue[string]
	// paces limits the status writes of each SpiderSubnet. Only the single worker of subnetQueue uses it.
	paces map[string]pace
}

// Config holds the settings of the duty.
type Config struct{ Rules admission.Rules }

// Duty maintains SpiderSubnets, and runs their cache for all duties.
func (c Config) Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	return newReconciler(ctx, t.Cluster.Kinds(), c.Rules, t.Metrics, t.Caches).duty(t.Log)
}

func newReconciler(ctx context.Context, kinds *crds.Clients, rules admission.Rules, metrics *metrics.Cluster, caches *reconcile.Caches) *reconciler {
	return &reconciler{
		Caches: caches, kinds: kinds, rules: rules, metrics: metrics, paces: map[string]pace{},
		subnetQueue: reconcile.NewQueue[string](ctx, "subnets"), poolQueue: reconcile.NewQueue[string](ctx, "memberships"),
	}
}

func (r *reconciler) duty(log *slog.Logger) reconcile.Duty {
	return reconcile.Duty{
		Feeds: []reconcile.Loop{r.Subnets.RunWithContext},
		Needs: []watch.Cache{r.Subnets, r.Pools, r.ReservedIPs},
		Begin: func() error {
			return errors.Join(
				r.Subnets.On(r.subnetChanged, r.enqueueNetworkOf),
				r.Pools.On(r.poolChanged, r.enqueueSubnetsOfPool),
				r.ReservedIPs.On(r.reservationChanged, func(was *v2beta1.SpiderReservedIP) { r.reservationChanged(was, nil) }))
		},
		Work: slices.Concat(r.poolQueue.Workers(1, log, r.reconcileMembership), r.subnetQueue.Workers(1, log, r.reconcileSubnet)),
	}
}

// subnetChanged queues a SpiderSubnet. A new generation also queues the other objects in its old and new network.
func (r *reconciler) subnetChanged(was, is *v2beta1.SpiderSubnet) {
	switch {
	case was == nil:
		r.enqueueNetworkOf(is)
	case was.UID != is.UID || was.Generation != is.Generation:
		r.enqueueNetworkOf(was)
		r.enqueueNetworkOf(is)
	default:
		r.subnetQueue.Add(is.Name)
	}
}

// enqueueNetworkOf queues a SpiderSubnet, and the SpiderSubnets and pools whose networks overlap its network.
func (r *reconciler) enqueueNetworkOf(s *v2beta1.SpiderSubnet) {
	r.subnetQueue.Add(s.Name)
	for _, other := range r.subnetsInNetwork(s.Spec.Subnet) {
		r.subnetQueue.Add(other.Name)
	}
	for _, p := range r.poolsInNetwork(s.Spec.Subnet) {
		r.poolQueue.Add(p.Name)
	}
}

// poolChanged queues a pool and its SpiderSubnets, unless only the pool's status has changed.
func (r *reconciler) poolChanged(was, is *v2beta1.SpiderIPPool) {
	if was != nil {
		isResync := was.ResourceVersion == is.ResourceVersion
		sameMetadata := maps.Equal(was.Labels, is.Labels) && len(was.OwnerReferences) == len(is.OwnerReferences)
		if !isResync && sameMetadata && was.UID == is.UID && was.Generation == is.Generation {
			return
		}
		r.enqueueSubnetsOfPool(was)
	}
	r.enqueueSubnetsOfPool(is)
	r.poolQueue.Add(is.Name)
}

func (r *reconciler) enqueueSubnetsOfPool(p *v2beta1.SpiderIPPool) {
	for _, s := range r.subnetsInNetwork(p.Spec.Subnet) {
		r.subnetQueue.Add(s.Name)
	}
}

func (r *reconciler) reservationChanged(was, is *v2beta1.SpiderReservedIP) {
	for _, s := range r.Subnets.Overlapping(append(reconcile.ReservedNetworks(was), reconcile.ReservedNetworks(is)...)...) {
		r.subnetQueue.Add(s.Name)
	}
}

// subnetsInNetwork returns the cached SpiderSubnets that overlap a network, ordered by name.
func (r *reconciler) subnetsInNetwork(network string) []*v2beta1.SpiderSubnet {
	return r.Subnets.Overlapping(reconcile.ParseNetwork(network)...)
}

// poolsInNetwork returns the cached pools that overlap a network, ordered by name.
func (r *reconciler) poolsInNetwork(network string) (found []v2beta1.SpiderIPPool) {
	for _, p := range r.Pools.Overlapping(reconcile.ParseNetwork(network)...) {
		found = append(found, *p)
	}
	return found
}

// reconcileSubnet brings the metadata, the status and the metrics of one SpiderSubnet up to date.
func (r *reconciler) reconcileSubnet(ctx context.Context, name string) (again bool, err error) {
	s, ok := r.Subnets.Get(name)
	if !ok {
		r.metrics.ForgetSubnet(name)
		delete(r.paces, name)
		return false, nil
	}
	if delay := r.paces[name].delay(time.Now()); delay > 0 {
		r.subnetQueue.AddAfter(name, delay)
		return false, nil
	}
	pools := r.poolsInNetwork(s.Spec.Subnet)
	s, err = r.applyDefaults(ctx, s, pools)
	if s.DeletionTimestamp != nil {
		r.metrics.ForgetSubnet(name)
		return false, err
	}
	return false, errors.Join(err, r.updateStatus(ctx, s, pools))
}

// applyDefaults adds the defaults that a SpiderSubnet lacks, removes Spiderpool's finalizer, and returns the latest
// version. The finalizer stays while a pool names the SpiderSubnet as its owner, because it then keeps Kubernetes
// from deleting that pool.
func (r *reconciler) applyDefaults(ctx context.Context, s *v2beta1.SpiderSubnet, pools []v2beta1.SpiderIPPool) (*v2beta1.SpiderSubnet, error) {
	operations := admission.SubnetDefaultsPatch(s)
	ownsPools := slices.ContainsFunc(pools, func(p v2beta1.SpiderIPPool) bool { return admission.IsDeletedWithSubnet(&p, s) })
	if i := slices.Index(s.Finalizers, v2beta1.Finalizer); i >= 0 && !ownsPools {
		operations = append(operations, admission.Operation{Op: "add", Path: "/metadata/finalizers", Value: slices.Delete(slices.Clone(s.Finalizers), i, i+1)})
	}
	if len(operations) == 0 {
		return s, nil
	}
	patch, err := encodeGuardedPatch(operations, s.ResourceVersion)
	if err != nil {
		return s, err
	}
	stored, err := r.kinds.Subnets().Patch(ctx, s.Name, types.JSONPatchType, patch, metav1.PatchOptions{})
	switch {
	case apierrors.IsInvalid(err): // The spec has another error, which the status reports.
		return s, nil
	case err != nil:
		return s, fmt.Errorf("apply the defaults of SpiderSubnet %s: %w", s.Name, reconcile.WrapIfWriteConflict(err))
	}
	return stored, nil
}

// encodeGuardedPatch encodes a JSON Patch that fails with a conflict unless the object has this resourceVersion.
func encodeGuardedPatch(operations []admission.Operation, resourceVersion string) ([]byte, error) {
	patch, err := json.Marshal(append(operations, admission.Operation{Op: "add", Path: "/metadata/resourceVersion", Value: resourceVersion}))
	if err != nil {
		return nil, fmt.Errorf("encode a patch: %w", err)
	}
	return patch, nil
}

// updateStatus stores the metrics of a SpiderSubnet, and writes its status if that has changed.
func (r *reconciler) updateStatus(ctx context.Context, s *v2beta1.SpiderSubnet, pools []v2beta1.SpiderIPPool) error {
	others := r.subnetsInNetwork(s.Spec.Subnet)
	d := divide(s, others, pools)
	if d.specErr == nil {
		r.metrics.SetSubnetCounts(s.Name, d.countByState(r.ReservedIPs.Overlapping(reconcile.ParseNetwork(s.Spec.Subnet)...)))
	} else {
		r.metrics.ForgetSubnet(s.Name)
	}
	next := s.DeepCopy()
	if err := d.setStatus(next, admission.ValidateSubnet(s, nil, others, pools, r.rules)); err != nil {
		return err
	}
	if equality.Semantic.DeepEqual(s.Status, next.Status) {
		return nil
	}
	if _, err := r.kinds.Subnets().UpdateStatus(ctx, next, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("write the status of SpiderSubnet %s: %w", s.Name, reconcile.WrapIfWriteConflict(err))
	}
	r.paces[s.Name] = r.paces[s.Name].afterWrite(time.Now())
	return nil
}
