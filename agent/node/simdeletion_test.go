package node

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/poolstatus"
	"github.com/holdfast-ipam/holdfast/lease"
)

// An administrator deletes the pool storage while pods use it, and may take that back. Another program may have a
// finalizer on the pool, and another pool may get its addresses meanwhile. Blocks are deleted by hand.

const simFinalizer = "example.com/inventory"

func (h *sim) pool(name string) *v2beta1.SpiderIPPool {
	return simGet[*v2beta1.SpiderIPPool](h.api, "spiderippools", name)
}

// deletePool is the next step of an administrator in the deletion of the pool.
func (h *sim) deletePool() {
	pool := h.pool("storage").DeepCopy()
	switch draw := h.random.IntN(4); {
	case pool == nil && h.undone:
		return
	case pool == nil:
		h.api.remove("spiderippools", "rival")
		h.putSpec("storage", simStoragePool())
		return
	case pool.DeletionTimestamp == nil:
		h.logf("pool storage is deleted")
		h.count("pool deleted")
		h.undone = false
		h.restartIn(simStorage())
		pool.DeletionTimestamp, pool.Finalizers = new(metav1.NewTime(time.Now())), []string{v2beta1.Finalizer, simFinalizer}[:1+draw%2]
	case draw == 0 && !slices.ContainsFunc(h.elected, func(e *simElected) bool { return e.busy["deletion"] }):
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
		h.undone, pool.Annotations = true, map[string]string{admission.AnnotationKeepPool: "true"}
	}
	h.api.put("spiderippools", pool)
}

// finalize is the other program, which removes its finalizer.
func (h *sim) finalize(pool *v2beta1.SpiderIPPool) {
	pool = pool.DeepCopy()
	if pool.Finalizers = slices.DeleteFunc(pool.Finalizers, func(f string) bool { return f == simFinalizer }); len(pool.Finalizers) == 0 {
		h.api.remove("spiderippools", pool.Name)
		return
	}
	h.api.put("spiderippools", pool)
}

// endDeletion is a controller that lets the deleted pool go when no pod uses it, or when the deletion was taken back.
func (h *sim) endDeletion(e *simElected) {
	pool := h.pool("storage")
	if e.process.paused || e.busy["deletion"] || pool == nil || pool.DeletionTimestamp == nil || !slices.Contains(pool.Finalizers, v2beta1.Finalizer) {
		return
	}
	used := slices.ContainsFunc(h.storedEndpoints(), func(e lease.Endpoint) bool {
		return slices.ContainsFunc(e.Addresses, func(a lease.EndpointAddress) bool { return pool.Spec.Has(a.Addr) })
	})
	if used && !h.undone {
		return
	}
	e.busy["deletion"] = true
	h.begin(e.process, "end of the deletion of pool storage", func(ctx context.Context) error {
		_, err := poolstatus.FinishOrCancelPoolDeletion(ctx, e.cluster.Kinds(), pool, slog.New(slog.DiscardHandler))
		return err
	}, func(error) { e.busy["deletion"] = false })
}

// checkUndone fails if a pool is gone whose deletion was taken back.
func (h *sim) checkUndone() {
	if h.undone && h.pool("storage") == nil && !slices.ContainsFunc(h.elected, func(e *simElected) bool { return e.busy["deletion"] }) {
		h.fail("pool storage is gone, although its deletion was taken back")
	}
}

// mendPool ends a deletion that is under way, so that the pool is there.
func (h *sim) mendPool() {
	h.api.remove("spiderippools", "rival")
	if pool := h.pool("storage"); pool != nil && pool.DeletionTimestamp != nil && h.undone {
		h.finalize(pool)
		h.endDeletion(h.elected[len(h.elected)-1])
		h.drain()
		if pool = h.pool("storage"); pool == nil || pool.DeletionTimestamp != nil {
			h.fail("the deletion of pool storage was not taken back")
		}
	}
	h.undone = false
	h.putSpec("storage", simStoragePool())
}

// deleteBlock deletes a block in which one node leases, perhaps while its agent is down. That agent is the first to act:
// nothing is promised if another node claims in the block before.
func (h *sim) deleteBlock(n *simNode) {
	if h.isRecovering() || h.away.Load() || len(h.strangers) > 0 || len(h.left) > 0 || len(h.ops) > 0 || len(h.director.Waiting()) > 0 ||
		!n.fit(h) || n.cut() || n.agent == nil || !n.agent.started || n.agent.process.paused || n.agent.node.UID != n.uid(h) || n.token.uid != n.uid(h) {
		return
	}
	blocks := slices.DeleteFunc(h.storedBlocks(), func(b lease.Block) bool {
		return len(b.Leases) != 1 || b.Leases[0].Node != n.agent.node || h.isUsedElsewhere(b.Prefix(), n)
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
	h.api.remove("ipblocks", b.Name())
	h.dropHomes(func(at simPlace, home simHome) bool {
		return b.Prefix().Contains(home.addr) && !slices.ContainsFunc(h.running(), func(p *simPod) bool { return p.uses(home.addr) })
	})
	clear(h.claimed)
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
			journaled := func(e lease.Entry) bool {
				return e.Addr == addr && e.State == lease.Assigned && e.Owner.PodUID == p.uid
			}
			if p.uses(addr) && (p.node != n || !slices.ContainsFunc(n.disk.Entries(), journaled)) {
				return true
			}
		}
		return false
	})
}

// checkServed fails if an identity is refused its home because the pool is being deleted, in a run without faults.
func (h *sim) checkServed(p *simPod, ifname string, err error) {
	home, ok := h.home[simPlace{p.identity(), ifname, true}]
	ok = ok && home.network == p.networks[ifname] && home.unrecorded == "" && h.orphaned[home.addr] == ""
	if ok && h.rate == 0 && p.sticky() && !p.leaving && !h.mayLose(p) && strings.Contains(err.Error(), "pool storage is being deleted") {
		h.fail("%s of %s is refused its home %s: %v", ifname, p.name, home.addr, err)
	}
}
