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
	x, err := a.newAddition(ctx, q, newLeaseRequest(q), pod)
	if err != nil {
		return // The ADD reports the error to the user.
	}
	selected, err := selection.Select(x.In)
	defaultOrStatic := selected.Default || len(x.Static) > 0
	hasNothingToPrepare := defaultOrStatic && !x.Request.Sticky
	if err != nil || hasNothingToPrepare {
		return
	}
	x.In.Config.Name = x.In.Networks()[ifname]
	x.mayPlaceAhead = podNamesPools && pod.Identity.KeepsAddressesByPodName()
	d, err := a.decide(ctx, x, facts{})
	if err != nil {
		return
	}
	if x.Request.Sticky {
		a.leaseLoop.triggerIfLowOnAddresses(d.Plan.Families)
		if err := a.playEarlyRounds(ctx, x); err != nil {
			a.Log.LogAttrs(ctx, slog.LevelInfo, "prepare ahead of ADD", slog.String("outcome", "error"),
				slog.String("pod", q.Pod.Namespace+"/"+q.Pod.Name), slog.Any("err", err))
			return
		}
	}
	if ifname == cluster.FirstInterface {
		a.leaseAheadOfCNIAdd(pod.Object, x.Request.Owner, d.Plan.Families)
	}
}

// playEarlyRounds plays the rounds of an ADD before the ADD. It waits only for surveys.
func (a *Agent) playEarlyRounds(ctx context.Context, x *addition) error {
	w := addressWait{agent: a}
	defer w.end()
	for {
		_, err := a.playRounds(ctx, x, &w)
		if errors.Is(err, lessee.ErrJustReleased) {
			return nil // The ADD waits for the address.
		}
		if !errors.Is(err, lessee.ErrUnsurveyed) {
			return err
		}
		if err := a.surveys.awaitSurveys(ctx, x, err); err != nil {
			return err
		}
	}
}

// leaseAheadOfCNIAdd makes sure that a free address is leased for a pod that has no address and is about to
// send a CNI ADD. The pod may have started or been deleted meanwhile. The pod is then no longer counted:
// either this function sees the change in the cache, or a later pod event reports it.
func (a *Agent) leaseAheadOfCNIAdd(pod *corev1.Pod, owner lessee.Owner, families [][]lessee.Pool) {
	uid := owner.PodUID
	a.demand.expectAddFromPod(uid, families)
	now, ok := a.pods.Cached(pod.Namespace, pod.Name)
	if !ok || identity.RuntimePodUID(now) != uid || !cluster.AwaitsAddress(now) || agentapi.HasAddress(a.lessee, owner) {
		a.demand.cancelExpectedAdd(uid)
		return
	}
	a.leaseLoop.triggerIfLowOnAddresses(families)
}
