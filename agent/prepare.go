package agent

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// prepareAddressesForPod does the slow work of a pod's CNI ADDs in advance, such as leasing addresses. It
// covers the first interface, and each interface with an IPAMClaim. If the pod's addresses are pinned, it
// also covers each interface for which the pod names pools.
func (a *Agent) prepareAddressesForPod(ctx context.Context, object *corev1.Pod) {
	pod := a.decodePod(object)
	named := pod.InterfacesWithAnnotatedPools()
	a.prepareAddressesForInterface(ctx, pod, cluster.FirstInterface, slices.Contains(named, cluster.FirstInterface))
	for ifname := range pod.IPAMClaims {
		a.prepareAddressesForInterface(ctx, pod, ifname, false)
	}
	if !pod.Identity.Sticky {
		return
	}
	for _, ifname := range named {
		if ifname != cluster.FirstInterface {
			a.prepareAddressesForInterface(ctx, pod, ifname, true)
		}
	}
	if now, ok := a.pods.Cached(object.Namespace, object.Name); !ok || identity.RuntimePodUID(now) != pod.UID || !cluster.AwaitsAddress(now) {
		a.releasePreassignedAddresses(object)
	}
}

// releasePreassignedAddresses releases the addresses that [Agent.prepareAddressesForPod] has assigned to a
// pod in advance and that no CNI ADD will request.
func (a *Agent) releasePreassignedAddresses(pod *corev1.Pod) {
	if !identity.IsMirrorPod(pod) && a.lessee.GiveUp(identity.RuntimePodUID(pod)) {
		a.leaseLoop.triggerReconcile()
	}
}

// prepareAddressesForInterface leases addresses of the pools that the pod requests, and looks up which node
// leases the pod's pinned address. It leases nothing from default pools, because the pod may be on a network
// with another IPAM. podNamesPools is set if the pod itself names the interface and its pools. A
// StatefulSet's pod that has no address yet is then also assigned one. After a failure, the CNI ADD does all
// this work.
func (a *Agent) prepareAddressesForInterface(ctx context.Context, pod *selection.Pod, ifname string, podNamesPools bool) {
	q := &cni.AddRequest{
		Interface: ifname, // All runtimes use the same name for the first interface.
		Pod:       cni.Pod{Namespace: pod.Object.Namespace, Name: pod.Object.Name, UID: pod.UID}}
	ctx = metrics.WithRequestCause(ctx, "prepare")
	r := newLeaseRequest(q)
	r.PlaceAhead = podNamesPools && pod.Identity.KeepsAddressesByPodName()
	x, err := a.newAddition(ctx, q, r, pod)
	if err != nil {
		return // The ADD reports the error to the user.
	}
	selected, err := selection.Select(x.In)
	defaultOrStatic := selected.Default || len(x.Static) > 0
	hasNothingToPrepare := defaultOrStatic && !x.Bare.Sticky
	if err != nil || hasNothingToPrepare {
		return
	}
	x.In.Config.Name = x.In.Networks()[ifname]
	if a.buildRequest(x); x.PoolsErr != nil {
		return
	}
	if x.Request.Sticky {
		a.leaseLoop.triggerIfLowOnAddresses(x.Request.Families)
		if err := a.preparePinnedAddress(ctx, x); err != nil {
			a.Log.LogAttrs(ctx, slog.LevelInfo, "prepare ahead of ADD", slog.String("outcome", "error"),
				slog.String("pod", q.Pod.Namespace+"/"+q.Pod.Name), slog.Any("err", err))
			return
		}
	}
	if ifname == cluster.FirstInterface {
		a.leaseAheadOfCNIAdd(pod.Object, x.Request)
	}
}

// preparePinnedAddress prepares a pod's pinned address before the CNI ADD. If the address may be assigned in
// advance, the pod counts as waiting meanwhile. Otherwise [leaseLoop] would at once yield a newly leased
// address of a scarce pool.
func (a *Agent) preparePinnedAddress(ctx context.Context, x *addition) error {
	if x.Request.PlaceAhead {
		defer a.demand.markPodWaiting(x.Request.Owner.PodUID, x.Request.Families)()
	}
	if err := x.gatherFacts(ctx); err != nil {
		return err
	}
	for ; x.PoolsErr == nil; a.buildRequest(x) {
		err := a.lessee.Prepare(ctx, x.Request)
		if !errors.Is(err, lessee.ErrUnsurveyed) {
			return err
		}
		if err := a.surveys.awaitSurveys(ctx, x, err); err != nil {
			return err
		}
	}
	return x.PoolsErr
}

// leaseAheadOfCNIAdd makes sure that a free address is leased for a pod that has no address and is about to
// send a CNI ADD. The pod may have started or been deleted meanwhile. The pod is then no longer counted:
// either this function sees the change in the cache, or a later pod event reports it.
func (a *Agent) leaseAheadOfCNIAdd(pod *corev1.Pod, r lessee.Request) {
	uid := r.Owner.PodUID
	a.demand.expectAddFromPod(uid, r.Families)
	now, ok := a.pods.Cached(pod.Namespace, pod.Name)
	if !ok || identity.RuntimePodUID(now) != uid || !cluster.AwaitsAddress(now) || agentapi.HasAddress(a.lessee, r.Owner) {
		a.demand.cancelExpectedAdd(uid)
		return
	}
	a.leaseLoop.triggerIfLowOnAddresses(r.Families)
}
