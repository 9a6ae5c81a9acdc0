package sim

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// An administrator deletes the pool storage while pods use it, and may take that back. Another program may have a
// finalizer on the pool, and another pool may get its addresses meanwhile. Blocks are deleted by hand.

const simFinalizer = "example.com/inventory"

func (h *sim) pool(name string) *v2beta1.SpiderIPPool {
	return memapi.Get[*v2beta1.SpiderIPPool](h.api, "spiderippools", name)
}

func (h *sim) pools() []*v2beta1.SpiderIPPool {
	return memapi.All[*v2beta1.SpiderIPPool](h.api, "spiderippools")
}

// deletePool is the next step of an administrator in the deletion of the pool.
func (h *sim) deletePool() {
	pool := h.pool("storage").DeepCopy()
	switch draw := h.random.IntN(4); {
	case pool == nil && h.undone:
		return
	case pool == nil:
		h.api.Remove("spiderippools", "rival")
		h.putSpec("storage", simStoragePool())
		return
	case pool.DeletionTimestamp == nil:
		h.logf("pool storage is deleted")
		h.count("pool deleted")
		h.undone = false
		h.restartIn(simStorage())
		pool.DeletionTimestamp, pool.Finalizers = new(metav1.NewTime(time.Now())), []string{v2beta1.Finalizer, simFinalizer}[:1+draw%2]
	case draw == 0 && !h.undone:
		h.logf("pool rival gets the addresses of pool storage")
		h.putSpec("rival", simStoragePool())
		return
	case draw == 1:
		h.finalize(pool)
		return
	case !slices.Contains(pool.Finalizers, v2beta1.Finalizer):
		return // it is too late
	default:
		h.logf("the deletion of pool storage is taken back")
		h.count("deletion taken back")
		h.undone, h.undoneInTerm, h.undoneAfterMisses = true, h.faults[simTermEnded], h.faults[simWebhookMissed]
		metav1.SetMetaDataAnnotation(&pool.ObjectMeta, admission.AnnotationKeepPool, "true")
	}
	h.apply("spiderippools", pool)
}

// finalize is the other program, which removes its finalizer.
func (h *sim) finalize(pool *v2beta1.SpiderIPPool) {
	pool = pool.DeepCopy()
	if pool.Finalizers = slices.DeleteFunc(pool.Finalizers, func(f string) bool { return f == simFinalizer }); len(pool.Finalizers) == 0 {
		h.api.Remove("spiderippools", pool.Name)
		return
	}
	h.apply("spiderippools", pool)
}

// mendPool ends a deletion that is under way, so that the pool is there. It fails if a deletion that was taken back has
// taken effect.
func (h *sim) mendPool() {
	hadRival := h.pool("rival") != nil
	h.api.Remove("spiderippools", "rival")
	if pool := h.pool("storage"); pool != nil && pool.DeletionTimestamp != nil && h.undone {
		h.finalize(pool)
	}
	h.pause(time.Minute)
	switch pool := h.pool("storage"); {
	case !h.undone:
	case pool == nil && h.allows(poolLostWithItsController, h.faults[simTermEnded] > h.undoneInTerm):
	case pool == nil && h.allows(poolRefusedAfterTrial, hadRival && h.faults[simWebhookMissed] > h.undoneAfterMisses):
	case pool == nil || pool.DeletionTimestamp != nil:
		h.failOrCount("the deletion of pool storage was not taken back")
	}
	h.undone = false
	h.putSpec("storage", simStoragePool())
}

// deleteBlock deletes a block in which one node leases, perhaps while its agent is down. That agent is the first to act:
// nothing is promised if another node claims in the block before.
func (h *sim) deleteBlock(n *simNode) {
	if h.isRecovering() || h.away.Load() || len(h.strangers) > 0 || len(h.left) > 0 || len(h.ops) > 0 || len(h.ready(false)) > 0 ||
		!n.fit(h) || n.cut() || n.agent == nil || !n.agent.started || n.agent.process.paused || n.agent.Node.UID != n.uid(h) || n.token.uid != n.uid(h) {
		return
	}
	blocks := slices.DeleteFunc(h.storedBlocks(), func(b lease.Block) bool {
		return len(b.Leases) != 1 || b.Leases[0].Node != n.agent.Node || h.isUsedElsewhere(b.Prefix(), n)
	})
	if len(blocks) == 0 {
		return
	}
	b, down := blocks[h.random.IntN(len(blocks))], h.random.IntN(2) == 0
	h.logf("block %s is deleted by hand", b.Name())
	h.count("block deleted by hand")
	if down {
		h.crash(n)
	}
	h.api.Remove("ipblocks", b.Name())
	h.waiveHomes(homeLostWithItsBlock, func(at simPlace, home simHome) bool {
		return b.Prefix().Contains(home.addr) && !slices.ContainsFunc(h.running(), func(p *simPod) bool { return p.uses(home.addr) })
	})
	h.forgetPinsOfAbsentPods()
	if down {
		h.boot(n)
	}
	for _, do := range []func(*simNode){func(*simNode) {}, h.beat, h.upkeep, h.allOf} {
		do(n)
		h.drain()
	}
	h.calm = false
}

// isUsedElsewhere reports whether a pod has an address of the block that the node's journal does not have for it.
func (h *sim) isUsedElsewhere(block netip.Prefix, n *simNode) bool {
	return slices.ContainsFunc(h.names(), func(name string) bool {
		p := h.pods[name]
		for addr := block.Addr(); block.Contains(addr); addr = addr.Next() {
			journaled := func(e lessee.Entry) bool {
				return e.Addr == addr && e.State == lessee.Assigned && e.Owner.PodUID == p.uid
			}
			if p.uses(addr) && (p.node != n || !slices.ContainsFunc(n.disk.Entries(), journaled)) {
				return true
			}
		}
		return false
	})
}

// checkServed fails if an identity is refused its home because the pool is being deleted.
func (h *sim) checkServed(p *simPod, ifname string, err error) {
	home, ok := h.home[simPlace{p.identity(), ifname, true}]
	ok = ok && home.network == p.networks[ifname] && home.unrecorded == "" && h.orphaned[home.addr] == ""
	if ok && p.sticky() && !p.leaving && strings.Contains(err.Error(), "pool storage is being deleted") && !h.mayLose(p) {
		h.failOrCount("%s of %s is refused its home %s: %v", ifname, p.name, home.addr, err)
	}
}

// The deletion of a pool with a foreign finalizer is taken back, and each request of that meets each fault in turn.
func TestScenarioOfDeletions(t *testing.T) {
	scenarios := map[string]simScenario{}
	for _, fault := range []simFault{faultConflict, fault500, fault504, faultLost, faultAnswerLost, faultLate} {
		scenarios["DeletionIsTakenBackDespite "+fault.String()] = simScenario{script: func(h *sim) {
			h.runOn("a", h.createWeb(simTemplate{simFirst: simStorage()}))
			nth := 0
			for ; h.takeDeletionBack(nth, fault) && !h.failed; nth++ {
			}
			h.expect(nth >= 3, "the dry run, the deletion and the creation have met the fault")
		}}
	}
	playScenarios(t, scenarios)
}

// The block is deleted while the agent is down, and the next agent prepares a pod that asks for an address in use.
func TestScenarioOfDeletedBlock(t *testing.T) {
	playScenarios(t, map[string]simScenario{
		"RunningPodKeepsItsAddressFromAPodThatAsksForIt": {script: func(h *sim) {
			p := h.createWeb(inNet(false))
			h.runOn("a", p)
			n, kept := p.node, p.addresses()[0]
			h.crash(n)
			h.api.Remove("ipblocks", lease.Name(lease.BlockOf(kept)))
			rival := h.createStatic("rival", kept)
			h.bind(rival, n)
			h.boot(n)
			h.drain()
			h.beat(n)
			h.drain()
			h.lookAfter(rival)
			h.drain()
			h.round()
			h.expect(h.pinAt(kept).Identity.Pod == p.name, "the address is pinned to its pod again")
			h.removePod(rival)
		}},
	})
}

// takeDeletionBack reports whether the controller has sent an nth write of a pool, which meets the fault.
func (h *sim) takeDeletionBack(nth int, fault simFault) bool {
	pool := h.pool("storage").DeepCopy()
	pool.DeletionTimestamp, pool.Finalizers = new(metav1.Now()), []string{v2beta1.Finalizer, simFinalizer}
	metav1.SetMetaDataAnnotation(&pool.ObjectMeta, admission.AnnotationKeepPool, "true")
	h.undone = true
	h.apply("spiderippools", pool)
	h.pause(time.Second)
	pool = h.pool("storage").DeepCopy()
	pool.Finalizers = []string{v2beta1.Finalizer}
	h.api.Put("spiderippools", pool)
	writes := 0
	for gates := h.ready(true); len(gates) > 0; gates = h.ready(true) {
		var v simVerdict
		if c := gates[0].Call; c.write && c.resource == "spiderippools" && c.stage == stageRequest {
			if writes++; writes == nth+1 {
				v.fault = fault
			}
		}
		if h.open(gates[0], v); len(h.ready(true)) == 0 && writes == 0 {
			time.Sleep(time.Second)
		}
	}
	h.mendPool()
	h.drain()
	return writes > nth
}
