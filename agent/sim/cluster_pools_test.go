package sim

import (
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
)

// A run begins with a cluster and its pools, which an administrator edits.

// foundCluster makes the namespaces, pools and nodes.
func (h *sim) foundCluster() {
	h.foundNetworks()
	h.foundRail()
	h.foundRacks()
	h.foundServices()
	h.foundTenant()
	h.foundSubnet()
	h.putPool("four", "10.0.0.0/16", []string{usual("four"), usual("four"), "10.0.0.0-10.0.0.127"}[h.random.IntN(3)])
	h.putPool("overlapping", "10.0.0.0/16", usual("overlapping"))
	h.putPool("six", "fd00::/64", usual("six"))
	h.foundRouters()
	h.foundRestoreID()
	h.founded = h.api.Version()
	for i := range simNodes {
		h.boot(h.addNode(string(rune('a' + i))))
	}
}

// foundWorkloads makes the StatefulSets, machines and exports that there are before a controller runs.
func (h *sim) foundWorkloads() {
	if h.seed%7 == 3 {
		h.exclude(netip.MustParseAddr("10.1.0.2"))
	}
	for _, name := range []string{"web", "db"} {
		s := &simSet{name: name, retention: h.policy(), operator: name == "db" && h.seed%4 == 1}
		if varies := (h.plays != simFeatures{claims: h.plays.claims, machines: h.plays.machines, names: h.plays.names, duties: h.plays.duties, hosts: h.plays.hosts}); varies && h.choices(s) == nil {
			s.template = h.template(simNamespace, true)
			if (h.plays.deletions || h.plays.group) && h.random.IntN(2) == 0 {
				s.template = simTemplate{simFirst: simNet(), "net1": simStorage()}
			}
		}
		if h.plays.racks && h.choices(s) == nil && h.random.IntN(2) == 0 {
			s.template = simTemplate{simFirst: simRacks()}
		}
		if s.namesSubnet = h.plays.subnets && name == "web"; s.namesSubnet {
			s.template = oneOf(h, simTemplate{simFirst: simApps()}, simTemplate{simFirst: simNet(), "net1": simApps()})
		}
		if h.seed%6 == 0 { // In the other runs, only the pods show their addresses.
			s.names = h.choices(s)
		}
		h.sets = append(h.sets, s)
	}
	h.foundMachines()
	h.scale(h.sets[0], 0, 2)
	h.foundTakenOver()
	if interfaces := h.sets[0].template.interfaces(); h.plays.exports && h.plays.subnets {
		h.export(simNamespace, "web-1", "StatefulSet", interfaces[len(interfaces)-1], simApps(), h.addressIn(simApps()))
	}
	for i := h.random.IntN(4); h.plays.exports && i > 0; i-- {
		h.applyExport()
	}
}

// usual returns the addresses that a pool has at least, until the administrator edits it.
func usual(pool string) string {
	return map[string]string{
		"four": "10.0.0.12-10.0.0.18", "overlapping": "10.0.0.10-10.0.0.13", "six": "fd00::d-fd00::14",
	}[pool]
}

func (h *sim) putPool(name, subnet string, ranges ...string) {
	h.putSpec(name, v2beta1.IPPoolSpec{Subnet: subnet, IPs: ranges})
}

// putSpec creates a pool, or replaces its spec and its annotations. A pool that is being deleted is removed by force first.
func (h *sim) putSpec(name string, spec v2beta1.IPPoolSpec) {
	pool := h.pool(name).DeepCopy()
	if pool == nil || pool.DeletionTimestamp != nil {
		h.api.Remove("spiderippools", name)
		pool = &v2beta1.SpiderIPPool{Name: name}
	}
	pool.Spec, pool.Annotations = spec, h.marksOf(name)
	h.apply("spiderippools", pool)
}

func (h *sim) isInPool(addr netip.Addr) bool {
	return slices.ContainsFunc(h.pools(), func(pool *v2beta1.SpiderIPPool) bool { return pool.Spec.Has(addr) })
}

// isSurveyed reports whether the status of a pool shows the survey of its spec.
func (h *sim) isSurveyed(pool *v2beta1.SpiderIPPool) bool {
	return survey.New(h.observe, h.config.Identities()).IsSurveyed(pool)
}

// editIPv6Pool changes the addresses of the IPv6 pool or its nodes, disables it, or deletes it.
func (h *sim) editIPv6Pool() {
	h.logf("pool six is edited")
	h.count("IPv6 pool edited")
	spec := v2beta1.IPPoolSpec{Subnet: "fd00::/64", IPs: []string{usual("six")}}
	switch h.random.IntN(6) {
	case 0:
		h.api.Remove("spiderippools", "six")
		return
	case 1:
		spec.Disable = true
	case 2:
		spec.NodeName = []string{"a", oneOf(h, "b", "c")}
	case 3:
		spec.IPs = []string{"fd00::d-fd00::f"}
	case 4:
		spec.IPs = []string{"fd00::12-fd00::19"}
	}
	h.putSpec("six", spec)
}

// editPool changes an IPv4 pool: what its addresses are, whether it gives any out,
// whether it is there.
func (h *sim) editPool() {
	name := oneOf(h, "four", "overlapping")
	pool := memapi.Get[*v2beta1.SpiderIPPool](h.api, "spiderippools", name)
	if h.faults["StatefulSet pod taken over"] > 0 && pool != nil && !h.isSurveyed(pool) {
		return // the change of the IPAM is not over
	}
	h.logf("pool %s is edited", name)
	h.count("pool edited")
	switch h.random.IntN(5) {
	case 0:
		h.api.Remove("spiderippools", name)
		return
	case 1:
		h.putPool(name, "10.0.0.0/16", "10.0.0.12-10.0.0.14")
	case 2:
		h.putPool(name, "10.0.0.0/16", "10.0.0.10-10.0.0.18")
	default:
		h.putPool(name, "10.0.0.0/16", "10.0.0.15-10.0.0.20")
	}
	if h.random.IntN(4) == 0 {
		pool = memapi.Get[*v2beta1.SpiderIPPool](h.api, "spiderippools", name).DeepCopy()
		pool.Spec.Disable = true
		h.apply("spiderippools", pool)
	}
}
