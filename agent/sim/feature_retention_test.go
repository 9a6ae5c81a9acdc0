package sim

import (
	"maps"
	"net/netip"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
)

// StatefulSets say how long the addresses of pods are kept that they do not want, and change their
// mind. An identity that is always wanted or retained has the same addresses all the time.

// annotations returns the annotations of a StatefulSet.
func (s *simSet) annotations() map[string]string {
	if s.retention == "" {
		return nil
	}
	return map[string]string{identity.RetentionAnnotation: s.retention}
}

// policy returns one of the policies.
func (h *sim) policy() string {
	return []string{
		"", "{whenScaled: Retain}", "{whenDeleted: Retain}", "{whenScaled: Retain, whenDeleted: Retain}",
	}[h.random.IntN(4)]
}

// retain changes the policy of a StatefulSet, or of the next StatefulSet with its name.
func (h *sim) retain() {
	s := h.sets[h.random.IntN(len(h.sets))]
	s.retention = h.policy()
	h.logf("StatefulSet %s retains %q", s.name, s.retention)
	if s.exists {
		h.scale(s, s.start, s.replicas)
	}
}

// saying is what a StatefulSet says of its pods, the zero Set if it does not exist.
func (h *sim) saying(s *simSet) keep.StatefulSet {
	set := memapi.Get[*appsv1.StatefulSet](h.api, "statefulsets", simNamespace+"/"+s.name)
	if set == nil {
		return keep.StatefulSet{}
	}
	return keep.StatefulSetOf(set)
}

// simNote is what an endpoint says of its retention, as in [identity.EndpointRetentionAnnotations].
type simNote struct{ after, since string }

// hasExpired reports whether the note is that of an orphan whose week is over.
func (n simNote) hasExpired() bool {
	since, err := time.Parse(time.RFC3339, n.since)
	return n.after == identity.AfterOrphaning && err == nil && time.Since(since) > identity.OrphanRetentionPeriod
}

// retains reports whether an identity keeps its addresses although no StatefulSet wants it. Without
// an endpoint, it goes by what the last one said, until that expires: only a user may have deleted it
// before, see [sim.giveUpRetained].
func (h *sim) retains(pod string) bool {
	s, _ := h.setOf(pod)
	if s == nil {
		return false
	}
	if e := memapi.Get[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints", simNamespace+"/"+pod); e != nil {
		h.noted[pod] = simNote{identity.RetainedAfter(e, e.Status.OwnerControllerType, e.Status.Current.UID), identity.RetentionAnnotationsOf(e).Since}
	} else if h.noted[pod].hasExpired() {
		delete(h.noted, pod)
	}
	return h.saying(s).Retention.KeepsRemovedPodAddresses(h.noted[pod].after)
}

// giveUpRetained is a user who deletes the endpoint of a pod that is neither there nor wanted.
func (h *sim) giveUpRetained() {
	for _, e := range memapi.All[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints") {
		if h.pods[e.Name] == nil && !h.wanted(e.Name) && h.retains(e.Name) {
			h.logf("the addresses of %s are given up by hand", e.Name)
			h.count("retained address given up")
			h.api.Remove("spiderendpoints", simNamespace+"/"+e.Name)
			h.forgetHome(e.Name)
			h.forgetPromises(e.Name)
			h.forgetRequests(e.Name)
			return
		}
	}
}

// simPromise is an address that has to outlive the StatefulSet of its pod.
type simPromise struct {
	identity string
	// deletedAt is the API server's version before the StatefulSet's deletion.
	deletedAt uint64
}

// promiseRetention notes the addresses of the wanted pods of a StatefulSet that is about to be deleted.
func (h *sim) promiseRetention(s *simSet) {
	for at, home := range h.home {
		of, _ := h.setOf(at.identity)
		e, _ := h.storedEndpoint(simNamespace, at.identity)
		p := h.pods[at.identity]
		isSettled := home.unrecorded == "" && e.Has(home.addr) && h.pinAt(home.addr).Identity.Pod == at.identity && !h.pinAt(home.addr).Releasing
		if of == s && !s.operator && h.wanted(at.identity) && isSettled && !onRail(home.addr) && (p == nil || p.uses(home.addr)) {
			h.promised[home.addr] = simPromise{at.identity, h.api.Version()}
		}
	}
}

func (h *sim) forgetPromises(identity string) {
	maps.DeleteFunc(h.promised, func(_ netip.Addr, to simPromise) bool { return to.identity == identity })
}

// checkRetained fails if such an address is released before its StatefulSet is back, whatever the endpoint says.
func (h *sim) checkRetained() {
	maps.DeleteFunc(h.promised, func(addr netip.Addr, to simPromise) bool {
		s, _ := h.setOf(to.identity)
		switch {
		case s.exists:
		case h.pinAt(addr).Identity.Pod == to.identity:
			return false
		case h.allows(endpointDeleted, h.untold[to.identity] != ""), h.allows(podRenumbered, h.renumbered[addr] != "" || h.replaced[addr] != ""):
		case !h.allows(retentionUnseen, h.listedSetsAt.Load() > to.deletedAt):
			h.failOrCount("%s of %s has not outlived its StatefulSet", addr, to.identity)
		}
		return true
	})
}

func TestScenarioOfRetention(t *testing.T) {
	scenarios := map[string]simScenario{
		"DeletionCountsWhileTheOtherCachesOfANewLeaderFill": {script: func(h *sim) {
			web := h.sets[0]
			web.retention = "{whenDeleted: Retain}"
			p := h.createWeb(inNet(false))
			h.stopController(h.controllers[0])
			h.runOn("a", p)
			kept := p.addresses()[0]
			h.api.NoStreamingLists, h.heldWatch = false, "spiderendpoints"
			h.keepOneController()
			h.deleteSet(web)
			h.removePod(p)
			h.round()
			h.heldWatch = ""
			h.settle()
			h.expect(h.pinAt(kept).Identity.Pod == p.name, "the address is kept")
		}},
		"OrphanThatAnOperatorAdoptsEndsWithThatOwner": {before: func(h *sim) { h.sets[0].operator = true }, script: func(h *sim) {
			p := h.createWeb(inNet(false))
			h.runOn("a", p)
			h.kill(p)
			h.sendDels()
			h.gone(p)
			for h.pods[p.name] == nil {
				h.restore()
			}
			p = h.pods[p.name]
			h.runOnIfPossible("a", p)
			h.round()
			e, _ := h.storedEndpoint(simNamespace, p.name)
			h.expect(e.RetainedAfter == identity.AfterOrphaning, "the pod counts as an orphan")
			h.adoptOrphan(p)
			h.round()
			h.scale(p.set, 0, 0)
			h.removePod(p)
			h.settle()
			h.expect(len(h.pinsOf(simNamespace, p.name)) == 0, "the address is released")
		}},
		"PinOfAnEarlierOwnerEndsWithAPodThatHasNoAddress": {before: func(h *sim) { h.sets[0].operator = true }, script: func(h *sim) {
			p := h.createWeb(inNet(false))
			h.runOn("a", p)
			h.stopController(h.controllers[0]) // It would see the endpoint go, and release the address.
			h.pause(simControllerDelay)
			h.removePod(p)
			h.deleteSet(p.set)
			h.collectOperators()
			p.set.template = simTemplate{}
			h.scale(p.set, 0, 1)
			h.control()
			p = h.pods[p.name]
			h.runOn("b", p)
			h.startController(h.controllers[0])
			h.pause(6 * time.Minute)
			h.expect(len(h.pinsOf(simNamespace, p.name)) == 1, "nothing proves that the pod does not use the address")
			h.removePod(p)
			h.pause(6 * time.Minute)
			h.expect(len(h.pinsOf(simNamespace, p.name)) == 0, "the address is released")
		}},
		"StatefulSetThatReturnsAfterAWeekGetsAnotherAddress": {script: func(h *sim) {
			p := h.createWeb(inNet(false))
			h.runOn("a", p)
			old := p.addresses()[0]
			h.orphanPods(p.set)
			h.round()
			h.scale(p.set, 0, 1)
			h.kill(p)
			h.serve()
			h.orphanPods(p.set)
			h.removePod(p)
			h.settle()
			h.expect(h.home[simPlace{p.name, simFirst, true}].addr == old, "the judge expects the next pod at this address")
			h.expect(h.expireOrphans(), "a week passes")
			h.pause(2 * time.Minute) // The retention ends and the endpoint goes between two checks.
			h.expect(len(h.pinsOf(simNamespace, p.name)) == 0, "the address is released")
			h.finishCoolDowns()
			h.runOn("a", h.createStatic("other", old))
			h.runOn("b", h.createWeb(inNet(false)))
		}},
		"OrphaningCountsAlthoughAReadFindsTheStatefulSetGoneFirst": {script: func(h *sim) {
			p := h.createWeb(inNet(false))
			h.runOn("a", p)
			kept := p.addresses()[0]
			h.scale(h.sets[0], 0, 0) // The collector now reads pod and StatefulSet again and again.
			h.round()
			h.heldWatch = "statefulsets"
			h.scale(h.sets[0], 0, 1)
			h.orphanPods(h.sets[0])
			h.deletePod(p)
			h.pause(time.Minute)
			h.heldWatch = ""
			h.settle()
			h.expect(h.pinAt(kept).Identity.Pod == p.name, "the address is kept")
		}},
	}
	for _, lagging := range []string{"ipblocks", "spiderendpoints"} {
		scenarios["PolicyOutlivesItsStatefulSetWhileTheWatchLags/"+lagging] = simScenario{script: func(h *sim) {
			web := h.sets[0]
			web.retention = "{whenDeleted: Retain}"
			p := h.createWeb(inNet(false))
			h.heldWatch = lagging
			h.runOn("a", p)
			kept := p.addresses()[0]
			h.leave(h.deletePod(p))
			h.deleteSet(web)
			h.round()
			h.heldWatch = ""
			h.settle()
			h.expect(h.pinAt(kept).Identity.Pod == p.name, "the address is kept")
		}}
	}
	playScenarios(t, scenarios)
}
