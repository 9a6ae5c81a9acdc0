package sim

import (
	"net/netip"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/cni"
)

// A stateless pod whose node holds a free address starts without a request, and so also while the API server is away.

// simOutage is how long that has to go on at least.
const simOutage = 90 * time.Second

// simWide is a network whose pool is so large that nodes hold spare addresses.
func simWide() simNetwork { return simNetwork{"wide", "ens9", "10.9.0.0/16", "wide", ""} }

// startPodsInOutage binds two pods to the victim, which has run another one before. Their ADDs come during an outage.
func (h *sim) startPodsInOutage(begin func()) {
	n := h.victim
	if !h.isAtWork(n) {
		return
	}
	create := func() *simPod { return h.bindNewPod(simWide(), n) }
	var pods []*simPod
	h.calmly(func() {
		first := create()
		h.allOf(n)
		h.lookAfter(first)
		h.drain()
		pods = []*simPod{first, create(), create()}
		heard := time.Now()
		if h.allOf(n); n.agent != nil {
			n.agent.heard = heard
		}
	})
	begin()
	for _, p := range pods[1:] {
		h.calmly(func() {
			if h.pause(oneOf(h, time.Second, 40*time.Second)); h.pods[p.name] == p && h.due(p) {
				h.lookAfter(p)
			}
		})
	}
	for _, p := range pods {
		if h.pods[p.name] == p && !p.leaving {
			h.leave(p)
		}
	}
}

// isWarm reports whether a stateless pod's ADD has all it needs at hand: its agent is idle, has heard of its Node lately,
// knows the pod, and has a free address of the first pool that is named for each IP version.
func (h *sim) isWarm(p *simPod, a *simAgent, q *cni.AddRequest) bool {
	if p.sticky() || p.hostile() || p.restored || len(p.static) > 0 || h.fromBackup[p.uid] || p.namesSubnet || len(q.DefaultIPv4Pools)+len(q.DefaultIPv6Pools) == 0 {
		return false
	}
	pod, isSeen := a.pods.store.get(p.key())
	isTrusted := a.started && a.Node.UID == p.node.uid(h) && (a.Lessee.Ready() == nil || time.Since(a.heard) < simOutage)
	isBusy := slices.ContainsFunc(h.ops, func(op *simOp) bool { return op.process == a.process })
	hasFree := func(names []string) bool {
		if len(names) == 0 {
			return true
		}
		pool, _ := a.pools.store.get(names[0])
		return isUsable(pool) && h.isSurveyed(pool) && len(pool.Spec.NodeName) == 0 && pool.Spec.PerNode == nil &&
			slices.ContainsFunc(a.Lessee.Free(), func(addr netip.Addr) bool { return pool.Spec.Has(addr) && !h.isExcluded(addr) })
	}
	return isSeen && string(pod.UID) == p.uid && isTrusted && !isBusy && hasFree(q.DefaultIPv4Pools) && hasFree(q.DefaultIPv6Pools)
}

func (h *sim) isWithoutAPIServer(a *simAgent) bool { return h.away.Load() || a.process.cut.Load() }

// checkStartsWithoutAPIServer fails if an ADD that had all it needs has failed in an outage.
func (h *sim) checkStartsWithoutAPIServer(p *simPod, a *simAgent, isWarm bool, err error) {
	if isWarm && h.isWithoutAPIServer(a) && !h.suffers(troubleDisk) {
		h.failOrCount("the stateless pod %s does not start without the API server, although its node holds a free address: %v", p.name, err)
	}
}

// checkCost fails if an ADD that had all it needs has made a request.
func (h *sim) checkCost(p *simPod, op *simOp, isWarm bool) {
	if op == nil || !isWarm {
		return
	}
	h.count("warm ADD")
	if h.isWithoutAPIServer(p.node.agent) {
		h.count("warm ADD without the API server")
	}
	if requests := op.cost.Load(); requests > 0 {
		h.failOrCount("ADD of the stateless pod %s waited for %d requests on a warm node", p.name, requests)
	}
}
