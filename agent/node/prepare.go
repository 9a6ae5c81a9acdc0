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

// prepare does the slow part of a pod's ADDs ahead of time, for the first interface, for each with an IPAMClaim, and for
// those of an identity whose pools the pod names itself.
func (a *Agent) prepare(ctx context.Context, pod *corev1.Pod) {
	named := selection.NamedInterfaces(pod)
	a.prepareInterface(ctx, pod, cluster.FirstInterface, slices.Contains(named, cluster.FirstInterface))
	for ifname := range selection.IPAMClaims(pod) {
		a.prepareInterface(ctx, pod, ifname, false)
	}
	if !a.identityOf(pod).Sticky {
		return
	}
	for _, ifname := range named {
		if ifname != cluster.FirstInterface {
			a.prepareInterface(ctx, pod, ifname, true)
		}
	}
	if now, ok := a.pods.cached(pod.Namespace, pod.Name); !ok || identity.UID(now) != identity.UID(pod) || !cluster.AwaitsAddress(now) {
		a.giveUp(pod)
	}
}

// giveUp gives up the addresses that prepare has placed for a pod and that no ADD will ask for.
func (a *Agent) giveUp(pod *corev1.Pod) {
	if !identity.IsMirror(pod) && a.lessee.GiveUp(identity.UID(pod)) {
		a.leases.trigger()
	}
}

// prepareInterface claims addresses of the pools that are named for the pod, and reads from
// the cluster where the address of an identity is. It claims none of the default pools: the
// pod may be on a network that never asks. If the pod itself names interface and pools, it
// also places the first address of a StatefulSet's pod. If it fails, ADD does the work itself.
func (a *Agent) prepareInterface(ctx context.Context, pod *corev1.Pod, ifname string, named bool) {
	q := &cni.AddRequest{Attachment: cni.Attachment{
		Interface: ifname, // all runtimes of the kubelet use the same name for the first one
		Pod:       cni.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: identity.UID(pod)},
	}}
	ctx = metrics.WithCause(ctx, "prepare")
	in, err := a.selectionInput(ctx, pod, q)
	if err != nil {
		return // ADD reports it to the user
	}
	chosen, err := a.choose(in, q)
	if err != nil {
		return // the same
	}
	r := a.identify(newRequest(q), pod)
	r.Fits = a.fits(&r, in, outOfPlace{})
	setChosen(&r, in)
	if (chosen.Default || len(r.Chosen) > 0) && !r.Sticky {
		return
	}
	if r.Families, err = a.demand.families(chosen); err != nil {
		return
	}
	r.PlaceAhead = named && r.Sticky && r.Kind == ""
	if r.Sticky {
		m := a.newMatcher(network{name: in.Networks()[ifname]}, &in, &chosen)
		r.Match = m.ahead
		network{name: cmp.Or(m.in.name, unnamedNetwork)}.record(&r)
		a.leases.triggerIfLow(r.Families)
		if err := a.surveys.around(ctx, &r, chosen, func() error { return a.prepareIdentity(ctx, r) }); err != nil {
			a.Log.LogAttrs(ctx, slog.LevelInfo, "prepare ahead of ADD", slog.String("outcome", "error"),
				slog.String("pod", pod.Namespace+"/"+pod.Name), slog.Any("err", err))
			return
		}
	}
	if ifname == cluster.FirstInterface {
		a.expect(pod, r)
	}
}

// prepareIdentity counts a pod as waiting while its address is placed. Otherwise the lease loop
// would yield the address that was just claimed from a pool without a reserve.
func (a *Agent) prepareIdentity(ctx context.Context, r lease.Request) error {
	if r.PlaceAhead {
		defer a.demand.wait(r.Owner.PodUID, r.Families)()
	}
	return a.lessee.Prepare(ctx, r)
}

// expect has a free address at hand for a pod that has none and is about to send an
// ADD. The pod may have changed since it was passed: either the cache shows that here,
// or its event comes later and ends the expectation.
func (a *Agent) expect(pod *corev1.Pod, r lease.Request) {
	uid := r.Owner.PodUID
	a.demand.expect(uid, r.Families)
	now, ok := a.pods.cached(pod.Namespace, pod.Name)
	if !ok || identity.UID(now) != uid || !cluster.AwaitsAddress(now) || a.hasAddress(r.Owner) {
		a.demand.unexpect(uid)
		return
	}
	a.leases.triggerIfLow(r.Families)
}

// hasAddress reports whether the journal has an address of the owner.
func (a *Agent) hasAddress(owner lease.Owner) bool {
	return slices.ContainsFunc(a.lessee.OfPod(owner.PodUID), func(e lease.Entry) bool { return e.Owner == owner })
}
