package node

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/gc"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/renumber"
	"github.com/holdfast-ipam/holdfast/lease"
)

// An administrator asks for other addresses, and deletes StatefulSets with --cascade=orphan. A request lets an
// identity leave its home once. An orphaned pod keeps its home until its StatefulSet returns without it, or a week
// has passed.

func (h *sim) renumberActions() []simAction {
	return []simAction{
		{name: "request renumbering", weight: 20, do: h.requestSomeRenumbering},
		{name: "remove requests", weight: 10, do: h.removeFinishedRequests},
		{name: "orphan pods", weight: 10, do: func() { h.orphanPods(oneOf(h, h.sets...)) }},
		{name: "orphan loses sandbox", weight: 15, do: func() {
			if p := h.some(func(p *simPod) bool { return p.orphan && p.adding == nil }); p != nil {
				h.kill(p)
			}
		}},
		{name: "orphans return", weight: 15, do: h.recreateOrphaningSet},
		{name: "orphans expire", weight: 1, do: func() { h.expireOrphans(simNamespace) }},
	}
}

// requestSomeRenumbering stores a request, and mostly deletes the pod as the command advises.
func (h *sim) requestSomeRenumbering() {
	kept := slices.DeleteFunc(h.storedEndpoints(), func(e lease.Endpoint) bool { return !e.Sticky || len(e.Addresses) == 0 })
	if len(kept) == 0 {
		return
	}
	e := oneOf(h, kept...)
	if p := h.pods[e.Pod]; h.requestRenumbering(&e, oneOf(h, e.Addresses...)) && p != nil && p.sandbox.whole(p) && !p.leaving && h.random.IntN(3) > 0 {
		h.leave(p)
	}
}

// requestRenumbering is `kubectl holdfast renumber ADDRESS`. It reports whether a request was stored.
func (h *sim) requestRenumbering(e *lease.Endpoint, a lease.EndpointAddress) bool {
	network, name := networkStoredWithAddress(lease.Kept{Detail: a.Detail})
	pool := h.pool(name).DeepCopy()
	if pool == nil || a.Parked() {
		return false
	}
	r := renumber.Request{
		Address: a.Addr, Namespace: e.Namespace, Name: e.Pod, Kind: identity.OfEndpoint(e, "").Kind, Interface: a.Interface, Network: network.name,
	}
	for _, pod := range simAll[*corev1.Pod](h.api, "pods") {
		isCurrent := pod.Name == e.Pod || string(pod.UID) == e.PodUID
		if isCurrent && cluster.HadSandbox(pod) {
			r.RunningPodUID = string(pod.UID)
		}
	}
	h.logf("%s of %s is to be replaced", a.Addr, e.Pod)
	h.count("renumbering requested")
	h.renumbered[a.Addr] = e.Pod
	metav1.SetMetaDataAnnotation(&pool.ObjectMeta, r.Key(), r.Value())
	h.api.put("spiderippools", pool)
	return true
}

// removeFinishedRequests is the controller that removes the requests whose addresses have lost their pins.
func (h *sim) removeFinishedRequests() {
	blocks := h.blocksByPrefix()
	for _, pool := range simAll[*v2beta1.SpiderIPPool](h.api, "spiderippools") {
		for _, r := range renumber.RequestsIn(pool) {
			if b := blocks[lease.BlockOf(r.Address)]; !r.IsPending(&b) {
				h.logf("the request for %s is removed", r.Address)
				pool = h.pool(pool.Name).DeepCopy()
				delete(pool.Annotations, r.Key())
				h.api.put("spiderippools", pool)
			}
		}
	}
}

// mayLeaveHome reports whether a request lets a pod have another address than the home of its identity. A pod that
// has run with that home keeps it, and so does a migrating guest.
func (h *sim) mayLeaveHome(p *simPod, home netip.Addr) bool {
	return h.renumbered[home] == p.identity() && !p.target && !p.ranWith[home]
}

// mayReturnTo reports whether a pod may get a replaced address again: an edit of the pool has withdrawn the request
// while the endpoint still had that address.
func (h *sim) mayReturnTo(p *simPod, addr netip.Addr) bool {
	e, _ := h.storedEndpoint(p.namespace, p.identity())
	requested := slices.ContainsFunc(simAll[*v2beta1.SpiderIPPool](h.api, "spiderippools"), func(pool *v2beta1.SpiderIPPool) bool {
		return slices.ContainsFunc(renumber.RequestsIn(pool), func(r renumber.Request) bool { return r.Address == addr })
	})
	return h.replaced[addr] == p.identity() && e.Has(addr) && !requested
}

// checkRenumbered restarts a pod twice in a cluster without faults, after a request. The first restart has to change
// the address if the pools have room, and [sim.checkHome] fails if the second one changes it again.
func (h *sim) checkRenumbered() {
	if !h.plays.renumbers {
		return
	}
	web := h.sets[0]
	web.template = nil
	h.scale(web, web.start, 1)
	h.scale(h.sets[1], 0, 0)
	for _, name := range h.names() {
		if p := h.pods[name]; p.machine == nil && !p.leaving {
			h.leave(p)
		}
	}
	h.replacePods()
	h.finishCoolDowns()
	p := h.some(func(p *simPod) bool { return p.set == web && p.networks[simFirst] == simNet() && p.sandbox.whole(p) })
	if p == nil || len(h.waiting()) > 0 {
		return
	}
	e, _ := h.storedEndpoint(simNamespace, p.name)
	i := slices.IndexFunc(e.Addresses, func(a lease.EndpointAddress) bool { return a.Interface == simFirst && a.Addr.Is4() })
	if i < 0 || !h.requestRenumbering(&e, e.Addresses[i]) {
		return
	}
	h.agents()
	next := h.restartPod(p)
	if next == nil || !maps.Equal(next.networks, p.networks) {
		return
	}
	if old := e.Addresses[i].Addr; next.uses(old) {
		used := h.used(next)
		if slices.ContainsFunc(h.addressesOf([]string{"four", "overlapping"}, next.node), func(a netip.Addr) bool { return !used[a] }) {
			h.fail("%s has kept %s although its pools have room", p.name, old)
		}
		return
	}
	h.count("renumbered pod restarted again")
	if next = h.restartPod(next); next != nil {
		h.checkOrphaned(next)
	}
}

// checkOrphaned gives an orphaned pod a new sandbox, evicts it, and lets the collector work. It fails unless the pod
// of the next StatefulSet has the same address.
func (h *sim) checkOrphaned(p *simPod) {
	old := p.sandbox.addrs[simFirst][0]
	h.orphanPods(p.set)
	h.round()
	h.kill(p)
	h.replacePods()
	h.restartPod(p)
	h.finishCoolDowns()
	h.scale(p.set, p.set.start, 1)
	h.replacePods()
	if next := h.pods[p.name]; next != nil && next.sandbox.whole(next) && next.networks[simFirst] == simNet() {
		if h.count("evicted orphan started again"); !next.uses(old) {
			h.fail("%s has lost %s while it was orphaned", p.name, old)
		}
	}
}

// replacePods lets the pods end that have to leave, and starts their successors.
func (h *sim) replacePods() {
	for range 2 {
		h.lookAfterPods()
		h.serve()
	}
}

// restartPod deletes a StatefulSet's pod, and returns its successor if that runs.
func (h *sim) restartPod(p *simPod) *simPod {
	h.leave(p)
	h.replacePods()
	if next := h.pods[p.name]; next != nil && next != p && next.sandbox.whole(next) {
		return next
	}
	return nil
}

// orphanPods is `kubectl delete statefulset --cascade=orphan`. Sometimes no controller sees it, and only the agents
// record it. A pod that has not started by then counts as a bare pod, which [sim.restore] plays. So does a pod
// that no journal knows, because its addresses are from another IPAM.
func (h *sim) orphanPods(s *simSet) {
	starting := h.some(func(p *simPod) bool { return p.set == s && (!p.sandbox.whole(p) || p.adopted || p.fromBefore) })
	mayBeSetBack := h.moods["API server set back"] > 0 && !h.inOrder // A restore of etcd does not play orphans.
	if !s.exists || s.operator || starting != nil || h.away.Load() || mayBeSetBack {
		return
	}
	h.count("StatefulSet deleted without its pods")
	set := simGet[*appsv1.StatefulSet](h.api, "statefulsets", simNamespace+"/"+s.name).DeepCopy()
	set.Finalizers, set.DeletionTimestamp = []string{metav1.FinalizerOrphanDependents}, new(metav1.NewTime(time.Now()))
	for _, name := range h.names() {
		if p := h.pods[name]; p.set == s {
			h.logf("pod %s is orphaned", name)
			p.orphan = true
			h.update(p, func(pod *corev1.Pod) { pod.OwnerReferences = nil })
		}
	}
	var noted []string
	if seen := h.random.IntN(4) > 0; seen {
		for _, e := range simAll[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints") {
			if of, _ := h.setOf(e.Name); of == s && len(e.OwnerReferences) == 0 {
				h.noteRetentionAt(e, gc.StatefulSet{Retention: identity.RetentionOf(set).AfterStatefulSetDeletion()}, time.Now())
				noted = append(noted, e.Name)
			}
		}
	}
	h.deleteSet(s)
	s.orphaning = true
	for _, name := range noted {
		if !h.retains(name) {
			h.fail("%s is orphaned, and does not keep its addresses", name)
		}
	}
}

// recreateOrphaningSet creates a StatefulSet again, sometimes with fewer replicas.
func (h *sim) recreateOrphaningSet() {
	if s := oneOf(h, h.sets...); s.orphaning && !s.exists {
		h.count("orphaning StatefulSet returned")
		s.orphaning = false
		h.scale(s, s.start, max(0, s.replicas-oneOf[int32](h, 0, 0, 1)))
	}
}

// adoptOrphan gives an orphaned pod its owner back.
func (h *sim) adoptOrphan(p *simPod) {
	h.logf("StatefulSet %s adopts its orphan %s", p.set.name, p.name)
	p.orphan = false
	h.update(p, func(pod *corev1.Pod) { pod.OwnerReferences = p.owners() })
}

// expireOrphans is the controller at the orphans of a namespace, once now and once more than a week later.
func (h *sim) expireOrphans(namespace string) {
	for _, after := range []time.Duration{0, identity.OrphanRetentionPeriod + time.Hour} {
		for _, e := range simAll[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints") {
			s, _ := h.setOf(e.Name)
			returned := s != nil && s.exists
			if e.Namespace == namespace && !returned && identity.RetainedAfter(e, e.Status.OwnerControllerType) == identity.AfterOrphaning {
				h.noteRetentionAt(e, gc.StatefulSet{}, time.Now().Add(after))
				if after > 0 && h.retains(e.Name) {
					h.fail("the orphan %s keeps its addresses for more than a week", e.Name)
				}
			}
		}
	}
}
