package node

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// A run begins with a cluster and its pools, which an administrator edits.

// foundCluster makes what there is before anything happens.
func (h *sim) foundCluster() {
	h.foundPast()
	h.foundNetworks()
	h.foundRail()
	h.foundTenant()
	h.foundSubnet()
	h.putPool("four", "10.0.0.0/16", []string{usual("four"), usual("four"), "10.0.0.0-10.0.0.127"}[h.random.IntN(3)])
	h.putPool("overlapping", "10.0.0.0/16", usual("overlapping"))
	h.putPool("six", "fd00::/64", usual("six"))
	h.foundRestoreID()
	h.founded = h.api.now()
	for i := range simNodes {
		h.boot(h.addNode(string(rune('a' + i))))
	}
	for range 2 {
		h.elect()
	}
	for _, name := range []string{"web", "db"} {
		s := &simSet{name: name, retention: h.policy(), operator: name == "db" && h.seed%4 == 1}
		if varies := (h.plays != simFeatures{claims: h.plays.claims, machines: h.plays.machines}); varies && h.choices(s) == nil {
			s.template = h.template(simNamespace, true)
			if (h.plays.deletions || h.plays.group) && h.random.IntN(2) == 0 {
				s.template = simTemplate{simFirst: simNet(), "net1": simStorage()}
			}
		}
		if s.namesSubnet = h.plays.subnets && name == "web"; s.namesSubnet {
			s.template = oneOf(h, simTemplate{simFirst: simApps()}, simTemplate{simFirst: simNet(), "net1": simApps()})
		}
		h.sets = append(h.sets, s)
	}
	h.foundMachines()
	h.scale(h.sets[0], 0, 2)
	h.foundTakenOver()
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

func (h *sim) putSpec(name string, spec v2beta1.IPPoolSpec) {
	pool := &v2beta1.SpiderIPPool{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: spec}
	if old := simGet[*v2beta1.SpiderIPPool](h.api, "spiderippools", name); old != nil {
		pool.UID, pool.Generation = old.UID, old.Generation+1
	}
	stored := h.api.put("spiderippools", pool)
	if len(h.strangers) == 0 && h.random.IntN(4) > 0 {
		h.putSurveyed(stored.(*v2beta1.SpiderIPPool))
	}
}

// editPool changes a pool: what its addresses are, whether it gives any out,
// whether it is there.
func (h *sim) editPool() {
	name := []string{"four", "overlapping"}[h.random.IntN(2)]
	pool := simGet[*v2beta1.SpiderIPPool](h.api, "spiderippools", name)
	if h.faults["StatefulSet pod taken over"] > 0 && pool != nil && len(h.elected) > 0 && !h.elected[0].surveyor.IsSurveyed(pool) {
		return // the change of the IPAM is not over
	}
	h.logf("pool %s is edited", name)
	h.count("pool edited")
	switch h.random.IntN(5) {
	case 0:
		h.api.remove("spiderippools", name)
		return
	case 1:
		h.putPool(name, "10.0.0.0/16", "10.0.0.12-10.0.0.14")
	case 2:
		h.putPool(name, "10.0.0.0/16", "10.0.0.10-10.0.0.18")
	default:
		h.putPool(name, "10.0.0.0/16", "10.0.0.15-10.0.0.20")
	}
	if h.random.IntN(4) == 0 {
		pool = simGet[*v2beta1.SpiderIPPool](h.api, "spiderippools", name).DeepCopy()
		pool.Spec.Disable = true
		h.api.put("spiderippools", pool)
	}
}
