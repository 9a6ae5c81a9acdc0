//go:build e2e

//scenario:covers internal/feature/takeover/ internal/ipam/survey/ internal/feature/audit/
//scenario:takes 5m

package e2e

import (
	"strings"
	"testing"
)

// holdfast runs the program that operators run.
func (s *scenario) holdfast(args ...string) {
	s.Helper()
	out, err := s.cluster.Command(s.ctx, "holdfast", args...).CombinedOutput()
	s.Logf("holdfast %q:\n%s", args, out)
	s.must(err)
}

// becomeSpiderpools leaves the cluster as Spiderpool leaves it: pools and endpoints in its form,
// and nothing of Holdfast's own, neither in the cluster nor on the nodes.
func (s *scenario) becomeSpiderpools() {
	s.Helper()
	_, err := s.cluster.Helm(s.ctx, "uninstall", "holdfast", "--namespace", "kube-system", "--wait", "--timeout", "3m")
	s.must(err)
	s.holdfast("takeover", "--back")
	s.must(s.kubectl("", "delete", "customresourcedefinition", "ipblocks.holdfast.dev", "--timeout", "1m"))
	for _, node := range s.nodes() {
		_, err := s.cluster.OnNode(s.ctx, node.Name, "rm -rf /var/lib/holdfast/*")
		s.must(err)
	}
}

func TestClusterOfSpiderpoolIsTakenOverWithItsPodsRunning(t *testing.T) {
	s := begin(t, "taken")
	const first, last = "10.6.13.200", "10.6.13.215"
	pool := s.wholePool("p", first+"-"+last)
	s.statefulSet("db", 3, template("db", pool, spread))
	s.deployment("web", 4, template("web", pool, spread))
	database, web := s.ready("db", 3), s.ready("web", 4)
	s.becomeSpiderpools()
	s.holdfast("takeover")
	s.must(s.cluster.Install(s.ctx))

	// No journal has these pods. The records agree all the same, before the controller's survey and after it.
	for range 2 {
		_, err := s.plugin("check")
		s.must(err)
		if shown, _ := s.plugin("show", database[0].Status.PodIP, "--history=false"); !strings.Contains(shown, database[0].Spec.NodeName) {
			t.Errorf("show does not name the node %s", database[0].Spec.NodeName)
		}
		s.must(s.kubectl("", "wait", "--for=condition=Surveyed", "spiderippools", "--all", "--timeout=3m"))
	}

	// Running pods notice nothing, and new ones get other addresses.
	s.undisturbed(database, s.ready("db", 3))
	s.scale("deployment/web", 8)
	all := append(s.ready("web", 8), database...)
	s.undisturbed(web, all)
	s.within(first, last, all)
	s.distinct(all)

	// A StatefulSet's pods keep their addresses at the next restart, on another node too.
	s.cordon(database[0].Spec.NodeName)
	s.deletePods(database...)
	s.keeps(database, s.ready("db", 3, database...))
	s.uncordon(database[0].Spec.NodeName)

	// Pods from before end cleanly, and give their addresses back.
	s.deletePods(web...)
	s.ready("web", 8, web...)
	s.counts(patience, pool, 11)
	endpoints, err := s.cluster.Kubectl(s.ctx, "", "get", "spiderendpoints", "--namespace", s.namespace, "--no-headers")
	s.must(err)
	if n := strings.Count(endpoints, "\n"); n != 11 {
		t.Errorf("%d endpoints are left for 11 pods:\n%s", n, endpoints)
	}

	// becomeSpiderpools has left CoreDNS in Holdfast's routed network, which no cluster of Spiderpool has. Routes follow
	// leases, and no node leases its addresses, so later scenarios could lose DNS.
	s.restartInKubeSystem("deployment/coredns")
}
