package audit

import (
	"strings"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func checkNodesHaveParts(v *indexedSnapshot, report reportViolationFunc) {
	for _, pool := range v.perNodePools {
		for _, node := range v.Nodes {
			if reason := pool.WhyMissing(node); reason != "" {
				report("node %s has no part of pool %s: %s", node.Name, pool.Name, reason)
			}
		}
	}
}

func checkOneNodePerPart(v *indexedSnapshot, report reportViolationFunc) {
	for _, pool := range v.perNodePools {
		for number, names := range pool.SharedNumbers(v.Nodes) {
			report("the nodes %s have number %d, and share a part of pool %s", strings.Join(names, ", "), number, pool.Name)
		}
	}
}

// checkPodsAreInTheirNodesParts finds nodes whose number has changed under their pods. It skips virtual
// machines, which keep their addresses wherever they run.
func checkPodsAreInTheirNodesParts(v *indexedSnapshot, report reportViolationFunc) {
	for _, pool := range v.perNodePools {
		for _, node := range v.Hosts {
			for e := range node.assignedJournalEntries {
				if node.Object == nil || e.Traits().KeepsAddressesAnywhere || !v.pools[pool.Name].Addresses.Contains(e.Addr) {
					continue
				}
				if former, ok := pool.FormerNumber(node.Object, e.Addr); ok {
					report("%s/%s has %s of part %d of pool %s, and its node %s has number %s",
						e.Namespace, e.Pod, e.Addr, former, pool.Name, node.Name, node.Object.Labels[v2beta1.LabelNodeNumber])
				}
			}
		}
	}
}
