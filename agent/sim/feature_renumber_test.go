package sim

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/feature/renumber"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
)

// An administrator asks for other addresses, and deletes StatefulSets with --cascade=orphan. A request lets an
// identity leave its home once. An orphaned pod keeps its home until its StatefulSet returns without it, or a week
// has passed.

func (h *sim) renumberActions() []simAction {
	return []simAction{
		{name: "request renumbering", weight: 20, do: h.requestSomeRenumbering},
		{name: "orphan pods", weight: 10, do: func() { h.orphanPods(oneOf(h, h.sets...)) }},
		{name: "orphan loses sandbox", weight: 15, do: func() {
			if p := h.some(func(p *simPod) bool { return p.orphan && p.adding == nil }); p != nil {
				h.kill(p)
			}
		}},
		{name: "orphans return", weight: 15, do: h.recreateOrphaningSet},
		{name: "orphans expire", weight: 1, fault: true, do: func() { h.expireOrphans() }},
	}
}

// requestSomeRenumbering stores requests for one or all addresses of an identity, and mostly deletes the pod as the command advises.
func (h *sim) requestSomeRenumbering() {
	kept := slices.DeleteFunc(h.storedEndpoints(), func(e lease.Endpoint) bool { return !e.Sticky || len(e.Addresses) == 0 })
	if len(kept) == 0 {
		return
	}
	e := oneOf(h, kept...)
	for _, a := range oneOf(h, e.Addresses, []lease.EndpointAddress{oneOf(h, e.Addresses...)}) {
		other := map[string]string{simNet().pool4: "overlapping", "storage": "backup"}[poolsOf(a.Addr)]
		if h.random.IntN(3) > 0 || other == "backup" && !h.plays.networks {
			other = ""
		}
		h.requestRenumbering(&e, a, other)
	}
	if p := h.pods[e.Pod]; p != nil && p.sandbox.whole(p) && !p.leaving && h.random.IntN(3) > 0 {
		h.leave(p)
	}
}

// requestRenumbering is `kubectl holdfast renumber ADDRESS`, with an IPv4 pool or none. It reports whether a request was stored.
func (h *sim) requestRenumbering(e *lease.Endpoint, a lease.EndpointAddress, into string) bool {
	stored, _ := cluster.DecodeAddressConfig(a.Detail)
	pool := h.pool(stored.Pool).DeepCopy()
	pinned := h.pinAt(a.Addr).Holder()
	isOfOther := pinned.OutlivesPod() && pinned.Key() != e.Namespace+"/"+e.Pod // The command names the holder of the pin.
	if pool == nil || a.Parked() || isOfOther {
		return false
	}
	r := renumber.Request{
		Address: a.Addr, Namespace: e.Namespace, Name: e.Pod, Kind: identity.OfEndpoint(e, "").Kind, Interface: a.Interface, Network: stored.Network,
	}
	if a.Addr.Is4() {
		r.Pool = into
	}
	for _, pod := range memapi.All[*corev1.Pod](h.api, "pods") {
		isCurrent := pod.Name == e.Pod || string(pod.UID) == e.PodUID
		if isCurrent && cluster.HadSandbox(pod) {
			r.RunningPodUID = string(pod.UID)
		} else if p := h.every[string(pod.UID)]; isCurrent && p != nil {
			delete(p.ranWith, a.Addr) // A restore has erased the kubelet's report.
		}
	}
	h.logf("%s of %s is to be replaced", a.Addr, e.Pod)
	h.count("renumbering requested")
	h.renumbered[a.Addr] = e.Pod
	h.forgetRequests(e.Pod)
	metav1.SetMetaDataAnnotation(&pool.ObjectMeta, r.Key(), r.Value())
	h.apply("spiderippools", pool)
	return true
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
	_, isRequested := h.requestToReplace(p, addr)
	return cmp.Or(h.renumbered[addr], h.replaced[addr]) == p.identity() && e.Has(addr) && !isRequested
}

// requestToReplace returns the request that a pool has for an address of the pod's identity.
func (h *sim) requestToReplace(p *simPod, addr netip.Addr) (r renumber.Request, ok bool) {
	for _, pool := range h.pools() {
		for _, r := range renumber.RequestsIn(pool) {
			if r.Address == addr && r.Name == p.identity() {
				return r, true
			}
		}
	}
	return r, false
}

// isReplacedOnOtherInterface reports whether an address is to be replaced on another interface of the pod in that network.
func (h *sim) isReplacedOnOtherInterface(p *simPod, ifname string, addr netip.Addr) bool {
	r, ok := h.requestToReplace(p, addr)
	return ok && r.Interface != ifname && (p.networks[r.Interface] == p.networks[ifname] || h.replaced[addr] == p.identity())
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
	if i < 0 || !h.requestRenumbering(&e, e.Addresses[i], "") {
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
			h.failOrCount("%s has kept %s although its pools have room", p.name, old)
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
			h.failOrCount("%s has lost %s while it was orphaned", p.name, old)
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
// record it.
func (h *sim) orphanPods(s *simSet) {
	if !s.exists || s.operator || h.away.Load() {
		return
	}
	h.count("StatefulSet deleted without its pods")
	h.promiseRetention(s)
	set := memapi.Get[*appsv1.StatefulSet](h.api, "statefulsets", simNamespace+"/"+s.name).DeepCopy()
	set.Finalizers, set.DeletionTimestamp = []string{metav1.FinalizerOrphanDependents}, new(metav1.NewTime(time.Now()))
	h.api.Put("statefulsets", set)
	for _, name := range h.names() {
		if p := h.pods[name]; p.set == s {
			h.logf("pod %s is orphaned", name)
			p.orphan = true
			h.update(p, disown)
		}
	}
	h.deleteSet(s)
	s.orphaning = true
}

// disown leaves a StatefulSet's pod with only the label that says what it is.
func disown(pod *corev1.Pod) {
	pod.OwnerReferences = nil
	metav1.SetMetaDataLabel(&pod.ObjectMeta, appsv1.StatefulSetPodNameLabel, pod.Name)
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

// expireOrphans lets more than a week pass if the addresses of an orphan are kept, and reports whether it has done so.
func (h *sim) expireOrphans() bool {
	isOrphans := func(e lease.Endpoint) bool { return e.RetainedAfter == identity.AfterOrphaning }
	// An agent that starts would repeat its request all week, and each one would wait for its turn afterwards.
	isStarting := func(n *simNode) bool { return n.agent != nil && !n.agent.started }
	if !slices.ContainsFunc(h.storedEndpoints(), isOrphans) || h.isRecovering() || slices.ContainsFunc(h.nodes, isStarting) {
		return false
	}
	h.logf("a week passes")
	h.count("week passed")
	clear(h.promised)
	for _, c := range h.controllers {
		h.crashController(c) // A week of its renewals would take long.
	}
	h.pause(identity.OrphanRetentionPeriod + time.Hour)
	h.startController(h.controllers[0])
	return true
}
