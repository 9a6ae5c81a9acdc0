package sim

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
)

// An address counts in the pool that has it now.

// checkPoolsOfAddresses fails if an endpoint or a status has an address in a pool without it, while another pool has it.
func (h *sim) checkPoolsOfAddresses() {
	isMisplaced := func(addr netip.Addr, name string) bool {
		having := slices.DeleteFunc(holder.PoolsContaining(h.pools(), addr), func(p *v2beta1.SpiderIPPool) bool { return p.DeletionTimestamp != nil })
		isWritten := func(p *v2beta1.SpiderIPPool) bool { return !application.IsAutomatic(p) }
		return slices.ContainsFunc(having, isWritten) && !slices.ContainsFunc(having, func(p *v2beta1.SpiderIPPool) bool { return p.Name == name })
	}
	for _, e := range h.storedEndpoints() {
		for _, has := range holder.EvidenceFromEndpoint(&e) {
			if isMisplaced(has.Addr, has.Pool) {
				h.fail("endpoint %s has %s in pool %s", e.Pod, has.Addr, has.Pool)
			}
		}
	}
	for _, pool := range h.pools() {
		for _, addr := range h.allocatedIn(pool.Name) {
			if pool.DeletionTimestamp == nil && isMisplaced(addr, pool.Name) {
				h.fail("pool %s counts %s, which another pool has", pool.Name, addr)
			}
		}
	}
}

func (h *sim) allocatedIn(pool string) (addrs []netip.Addr) {
	allocations, _ := v2beta1.DecodeAllocations(h.pool(pool).Status.AllocatedIPs) // [sim.checkPoolStatus] judges the text.
	for addr := range allocations {
		addrs = append(addrs, addr)
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	return addrs
}

func TestScenarioOfPoolsInUse(t *testing.T) {
	network := simTemplate{simFirst: simStorage()}
	// start runs a StatefulSet's pod and another one in the pool storage.
	start := func(h *sim) (web, other *simPod) {
		web, other = h.createWeb(network), h.createPod(simNamespace, "other", network)
		h.runOn("a", web, other)
		return web, other
	}
	deletePool := func(h *sim, name string) {
		pool := h.pool(name).DeepCopy()
		pool.DeletionTimestamp = new(metav1.Now())
		h.apply("spiderippools", pool)
	}
	rename := func(h *sim) {
		web, _ := start(h)
		kept := web.addresses()[0]
		h.putSpec("renamed", simStoragePool())
		deletePool(h, "storage")
		h.finishCoolDowns()
		h.expect(h.pool("storage") == nil && len(h.allocatedIn("renamed")) == 2, "the old pool is gone, and the new one counts both pods")
		web = h.deletePod(web)
		h.runOn("b", web)
		h.expect(web.uses(kept), "the next pod has the address, although it names the old pool")
	}
	exported := netip.MustParseAddr("10.6.0.19")
	switching := func(c *daemon.Config) { c.StatefulSetPoolChange = daemon.PoolChangeSwitchesAddress }
	playScenarios(t, map[string]simScenario{
		"PoolIsSplitAndMerged": {script: func(h *sim) {
			web, other := start(h)
			rest := simStoragePool()
			rest.ExcludeIPs = v2beta1.Ranges{web.addresses()[0].String()}
			h.putPool("split", simStorage().subnet, web.addresses()[0].String())
			h.putSpec("storage", rest)
			h.finishCoolDowns()
			h.expect(slices.Equal(h.allocatedIn("split"), web.addresses()) && slices.Equal(h.allocatedIn("storage"), other.addresses()), "each pool counts its pod")
			h.checkPoolsOfAddresses()
			h.putSpec("storage", simStoragePool())
			deletePool(h, "split")
			h.finishCoolDowns()
			h.expect(h.pool("split") == nil && len(h.allocatedIn("storage")) == 2, "the merged pool is gone, and the other counts both pods")
		}},
		"OldPoolDropsAnAddressBeforeItsPinIsRemoved": {config: switching, script: func(h *sim) {
			switched := simStorage()
			switched.pool4 = "backup"
			h.putPool("backup", switched.subnet, "10.1.0.20-10.1.0.24")
			web := h.createWeb(network)
			h.runOn("a", web)
			old := web.addresses()[0]
			web.set.template = simTemplate{simFirst: switched}
			web = h.startUnnoticed(h.deletePod(web), "b")
			h.allOf(web.node)
			h.flow(time.Second)
			h.expect(!web.uses(old) && h.pinAt(old).Addr == old, "the pod has another address, and the old one is still pinned")
			h.expect(len(h.allocatedIn("storage")) == 0 && slices.Equal(h.allocatedIn("backup"), web.addresses()), "only the new pool lists the pod")
		}},
		"AutomaticPoolTakesOverFromAnotherClusters": {
			plays:  simFeatures{subnets: true, exports: true},
			before: func(h *sim) { h.export(simNamespace, "web-0", "StatefulSet", simFirst, simApps(), exported) },
			script: func(h *sim) {
				web := h.createWeb(simTemplate{simFirst: simApps()})
				h.finishCoolDowns()
				web.set.namesSubnet = false // So the ADD does not select the automatic pool.
				web = h.deletePod(web)
				h.runOn("a", web)
				h.finishCoolDowns()
				h.expect(web.uses(exported), "the pod has its exported address")
				h.checkPoolStatus()
			},
		},
		"PoolIsRenamed":                     {script: rename},
		"PoolIsRenamedWhilePodsSwitchPools": {script: rename, config: switching},
	})
}
