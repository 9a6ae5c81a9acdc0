package gc

import (
	"context"
	"errors"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

func (r *reconciler) enqueueRestore(was *holder.Endpoint) {
	if f := r.cachedFacts(identity.OfEndpoint(&was.Record, "")); was.Record.Sticky && f.IsWanted(was.Name) {
		r.queue.Add(restoreEndpoint{was}) // The next pod may start at any moment.
	}
	if was.Err == nil {
		// The endpoint may have been deleted together with its pod. The delay lets the pod's deletion finish.
		r.queue.AddAfter(restoreEndpoint{was}, unneededAddressCheckDelay)
	}
}

// restoreEndpoint is the task that recreates a deleted SpiderEndpoint if addresses are still pinned to its pod name or
// virtual machine, and no newer endpoint is cached. The endpoint stays deleted if the pod is gone and its StatefulSet
// will not recreate it. Deleting such an endpoint is how a user releases retained addresses by hand.
type restoreEndpoint struct{ deleted *holder.Endpoint }

func (t restoreEndpoint) do(ctx context.Context, r *reconciler) (again bool, err error) {
	deleted := t.deleted
	name := deleted.Namespace + "/" + deleted.Name
	if _, ok := r.Endpoints.Get(name); ok {
		return false, nil
	}
	if !deleted.Record.Sticky {
		return false, r.restoreRunningPodEndpoint(ctx, deleted.Record)
	}
	if !r.hasPins(deleted.Namespace, deleted.Name) || OmitsPinnedAddress(r.Caches, &deleted.Record) {
		return false, nil // The lessees write a missing endpoint from their journals.
	}
	id := identity.OfEndpoint(&deleted.Record, "")
	f := r.cachedFacts(id)
	if !lease.TraitsOf(id.Kind).HasOwnName && deleted.Record.EndsWith == (lease.Reference{}) && !f.IsWanted(deleted.Name) {
		if stays, err := IsPodAlive(ctx, r.Cluster, &deleted.Record); err != nil || !stays {
			return false, err
		}
	}
	return false, r.collector.RecreateEndpoint(ctx, deleted.Record)
}

// restoreRunningPodEndpoint recreates the SpiderEndpoint of a running pod after a user has deleted it. It
// handles the pods whose addresses end with the pod. Pools need the endpoint to count their used addresses,
// and so do the checks that protect pools in use.
func (r *reconciler) restoreRunningPodEndpoint(ctx context.Context, deleted lease.Endpoint) error {
	pod, err := r.Cluster.Kube().Pods(deleted.Namespace).Get(ctx, deleted.Pod, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		return nil
	case err != nil:
		return fmt.Errorf("read pod %s/%s: %w", deleted.Namespace, deleted.Pod, err)
	case string(pod.UID) != deleted.PodUID || pod.Spec.NodeName != deleted.Node || !cluster.WouldRecreateSandbox(pod):
		return nil
	}
	return r.collector.createEndpointIfAbsent(ctx, deleted)
}

// RecreateEndpoint recreates a SpiderEndpoint that a user has deleted, if addresses of it are still
// pinned to its pod name or virtual machine. Without the endpoint, no other node could take these addresses
// over. Addresses without a pin are left out only if no agent may write the endpoint. An existing endpoint is not changed.
// If the pins are removed meanwhile, the new endpoint has no effect, and [Collector.CleanUpEndpoints] deletes it.
// An endpoint that awaited its first pod stays deleted, because that is how a user gives its addresses up.
func (c *Collector) RecreateEndpoint(ctx context.Context, deleted lease.Endpoint) error {
	if cluster.AwaitsFirstPod(&deleted) {
		return nil
	}
	pinned, err := c.pinnedAddresses(ctx, &deleted, map[string]lease.Block{})
	if err != nil || len(pinned) == 0 {
		return err
	}
	if len(pinned) < len(deleted.Addresses) {
		isLeftToAgent, err := c.agentMayWriteEndpoint(ctx, &deleted)
		if err != nil {
			return err
		}
		if !isLeftToAgent {
			deleted.Addresses = pinned
		}
	}
	return c.createEndpointIfAbsent(ctx, deleted)
}

func (c *Collector) createEndpointIfAbsent(ctx context.Context, deleted lease.Endpoint) error {
	deleted.Version = ""
	if _, err := c.Cluster.PutEndpoint(ctx, deleted); err != nil && !errors.Is(err, lease.ErrConflict) {
		return fmt.Errorf("create endpoint %s/%s again: %w", deleted.Namespace, deleted.Pod, err)
	}
	return nil
}

// OmitsPinnedAddress reports whether an earlier state of an endpoint lacks an address that is pinned to its identity. A
// watch that has expired skips states, and to write such a state again would give that address up.
func OmitsPinnedAddress(caches *reconcile.Caches, was *lease.Endpoint) bool {
	isOmitted := func(p lease.Pin) bool {
		return p.Identity.Same(identity.OfEndpoint(was, p.Identity.Interface)) && !p.Releasing && !was.Has(p.Addr)
	}
	return slices.ContainsFunc(caches.Blocks.By(reconcile.IndexBlocksByPod, was.Namespace+"/"+was.Pod), func(b *ipblock.Object) bool {
		return slices.ContainsFunc(b.Block.Pins, isOmitted)
	})
}

// IsPodAlive reports whether the endpoint's pod exists and is not being deleted. The agent of such a pod
// would write the endpoint again.
func IsPodAlive(ctx context.Context, c *cluster.Client, e *lease.Endpoint) (bool, error) {
	pod, err := c.Kube().Pods(e.Namespace).Get(ctx, e.Pod, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read pod %s/%s: %w", e.Namespace, e.Pod, err)
	}
	return pod.DeletionTimestamp == nil, nil
}
