package node

import (
	"cmp"
	"context"
	"log/slog"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/metrics"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// prepare does the slow work of a pod's CNI ADDs in advance, such as leasing addresses. It covers the first
// interface, and each interface with an IPAMClaim. If the pod's addresses are pinned, it also covers each
// interface for which the pod names pools.
func (a *Agent) prepare(ctx context.Context, object *corev1.Pod) {
	pod := a.decodePod(object)
	named := pod.NamedInterfaces()
	a.prepareInterface(ctx, pod, cluster.FirstInterface, slices.Contains(named, cluster.FirstInterface))
	for ifname := range pod.IPAMClaims {
		a.prepareInterface(ctx, pod, ifname, false)
	}
	if !pod.Identity.Sticky {
		return
	}
	for _, ifname := range named {
		if ifname != cluster.FirstInterface {
			a.prepareInterface(ctx, pod, ifname, true)
		}
	}
	if now, ok := a.pods.cached(object.Namespace, object.Name); !ok || identity.UID(now) != pod.UID || !cluster.AwaitsAddress(now) {
		a.releasePrepared(object)
	}
}

// releasePrepared releases the addresses that [Agent.prepare] has assigned to a pod in advance and that no
// CNI ADD will request.
func (a *Agent) releasePrepared(pod *corev1.Pod) {
	if !identity.IsMirror(pod) && a.lessee.GiveUp(identity.UID(pod)) {
		a.leaseLoop.trigger()
	}
}

// prepareInterface leases addresses of the pools that the pod requests, and looks up which node leases the
// pod's pinned address. It leases nothing from default pools, because the pod may be on a network with
// another IPAM. podNamesPools is set if the pod itself names the interface and its pools. A StatefulSet's pod
// that has no address yet is then also assigned one. After a failure, the CNI ADD does all this work.
func (a *Agent) prepareInterface(ctx context.Context, pod *selection.Pod, ifname string, podNamesPools bool) {
	q := &cni.AddRequest{Attachment: cni.Attachment{
		Interface: ifname, // All runtimes use the same name for the first interface.
		Pod:       cni.Pod{Namespace: pod.Object.Namespace, Name: pod.Object.Name, UID: pod.UID},
	}}
	ctx = metrics.WithCause(ctx, "prepare")
	in, err := a.selectionInput(ctx, pod, q)
	if err != nil {
		return // The ADD reports the error to the user.
	}
	selected, err := a.selectPools(&in, q)
	if err != nil {
		return // The ADD reports this error too.
	}
	r := withIdentity(newRequest(q), pod)
	r.Fits = a.fitsFunc(&in, lostAddresses{})
	setStaticAddresses(&r, &in)
	defaultOrStatic := selected.Default || len(r.Chosen) > 0
	if defaultOrStatic && !r.Sticky {
		return
	}
	if r.Families, err = a.demand.poolsByFamily(selected); err != nil {
		return
	}
	r.PlaceAhead = podNamesPools && pod.Identity.IsPodName()
	if r.Sticky {
		m := a.newMatcher(network{name: in.Networks()[ifname]}, &in, &selected)
		r.Match = m.matchBeforeAdd
		network{name: cmp.Or(m.network.name, unnamedNetwork)}.recordInRequest(&r)
		a.leaseLoop.triggerIfLow(r.Families)
		if err := a.surveys.retryAfterSurvey(ctx, &r, selected, func() error { return a.prepareIdentity(ctx, r) }); err != nil {
			a.Log.LogAttrs(ctx, slog.LevelInfo, "prepare ahead of ADD", slog.String("outcome", "error"),
				slog.String("pod", q.Pod.Namespace+"/"+q.Pod.Name), slog.Any("err", err))
			return
		}
	}
	if ifname == cluster.FirstInterface {
		a.expectAdd(pod.Object, r)
	}
}

// prepareIdentity prepares a pod's pinned address before the CNI ADD. If the address may be assigned in
// advance, the pod counts as waiting meanwhile. Otherwise [leaseLoop] would at once yield a newly leased
// address of a scarce pool.
func (a *Agent) prepareIdentity(ctx context.Context, r lease.Request) error {
	if r.PlaceAhead {
		defer a.demand.beginWaiting(r.Owner.PodUID, r.Families)()
	}
	return a.lessee.Prepare(ctx, r)
}

// expectAdd makes sure that a free address is leased for a pod that has no address and is about to send a CNI
// ADD. The pod may have started or been deleted meanwhile. The pod is then no longer counted: either this
// function sees the change in the cache, or a later pod event reports it.
func (a *Agent) expectAdd(pod *corev1.Pod, r lease.Request) {
	uid := r.Owner.PodUID
	a.demand.expect(uid, r.Families)
	now, ok := a.pods.cached(pod.Namespace, pod.Name)
	if !ok || identity.UID(now) != uid || !cluster.AwaitsAddress(now) || a.hasAddress(r.Owner) {
		a.demand.cancelExpectation(uid)
		return
	}
	a.leaseLoop.triggerIfLow(r.Families)
}

// hasAddress reports whether the journal has an address for the owner, which is one interface of a pod.
func (a *Agent) hasAddress(owner lease.Owner) bool {
	return slices.ContainsFunc(a.lessee.OfPod(owner.PodUID), func(e lease.Entry) bool { return e.Owner == owner })
}
