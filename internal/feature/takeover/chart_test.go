package takeover_test

import (
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/testing/compat"
)

// TestChartLeavesWhatSpiderpoolMade installs the chart over a SpiderCoordinator and a default
// pool that exist, and with a default pool of its own.
func TestChartLeavesWhatSpiderpoolMade(t *testing.T) {
	s := afterSpiderpool(t)
	was := s.object(t, "spidercoordinators", "default") + s.object(t, "spiderippools", "default-v4-ippool")
	stay := func(when string) {
		t.Helper()
		if is := s.object(t, "spidercoordinators", "default") + s.object(t, "spiderippools", "default-v4-ippool"); is != was {
			t.Errorf("after %s they are\n%s, were\n%s", when, is, was)
		}
	}
	const values = ` holdfast charts/holdfast --namespace kube-system --set spiderpoolAgent.webhookPort=0,coordinator.mode=underlay \
		--set clusterDefaultPool.installIPv4IPPool=true,clusterDefaultPool.ipv4Subnet=10.6.0.0/16 --set 'clusterDefaultPool.ipv4IPRanges={10.6.0.1-10.6.0.9}' \
		--set clusterDefaultPool.installIPv6IPPool=true,clusterDefaultPool.ipv6IPPoolName=own,clusterDefaultPool.ipv6Subnet=fd00:6::/64`
	notes := s.run(t, "helm install --disable-openapi-validation"+values+" --set 'clusterDefaultPool.ipv6IPRanges={fd00:6::1}'")
	stay("the installation")
	if !strings.Contains(notes, "  SpiderCoordinator default\n  SpiderIPPool default-v4-ippool\n") || strings.Contains(notes, "SpiderIPPool own") {
		t.Errorf("the notes do not name the two, and only these:\n%s", notes)
	}
	if !strings.Contains(notes, "The CRDs are Spiderpool's") {
		t.Errorf("the notes do not tell that the CRDs lack conditions:\n%s", notes)
	}
	s.run(t, "helm upgrade --disable-openapi-validation"+values+" --set 'clusterDefaultPool.ipv6IPRanges={fd00:6::2}'")
	stay("an upgrade")
	if own := s.object(t, "spiderippools", "own"); !strings.Contains(own, `"ips":["fd00:6::2"]`) {
		t.Errorf("the release's own pool was not upgraded: %s", own)
	}
	s.run(t, "helm uninstall holdfast --namespace kube-system")
	stay("the end of the release")
}

// TestSubnetsAndAutomaticPoolsOutlastTheRelease upgrades from the last release, rolls back and
// uninstalls. The values name two subnets: one for a network that already has pools, and one for a new network.
func TestSubnetsAndAutomaticPoolsOutlastTheRelease(t *testing.T) {
	s, earlier := withApplications(t), t.TempDir()
	const flags = " --namespace kube-system --disable-openapi-validation --no-hooks"
	adopted := func() string { return s.object(t, "spidersubnets", "v4") + s.object(t, "spiderippools", shop4) }
	was := adopted()
	s.run(t, "git archive "+compat.Last()+" charts/holdfast | tar -x -C "+earlier+"; helm install holdfast "+earlier+"/charts/holdfast"+flags+` \
		--set spiderpoolAgent.webhookPort=0,coordinator.enabled=false,ipam.enableIPv6=true,clusterDefaultPool.ipv4SubnetName=second,clusterDefaultPool.ipv6SubnetName=own \
		--set clusterDefaultPool.installIPv4IPPool=true,clusterDefaultPool.ipv4Subnet=10.6.0.0/16 --set 'clusterDefaultPool.ipv4IPRanges={10.6.1.20}'`)
	upgrade := "helm upgrade holdfast charts/holdfast --reset-then-reuse-values --set clusterDefaultPool.installIPv6IPPool=true,clusterDefaultPool.ipv6Subnet=fd00:9::/64" + flags
	notes := s.run(t, upgrade+" --set 'clusterDefaultPool.ipv6IPRanges={fd00:9::1}'")
	if !strings.Contains(notes, "neither creates nor changes SpiderSubnet second") || strings.Contains(notes, "SpiderSubnet own") {
		t.Errorf("the notes do not name the subnet that was left out, and only that:\n%s", notes)
	}
	s.run(t, upgrade+" --set 'clusterDefaultPool.ipv6IPRanges={fd00:9::2}'")
	s.run(t, "helm rollback holdfast 1 --namespace kube-system --no-hooks; helm uninstall holdfast --namespace kube-system")
	equal(t, was, adopted())
	equal(t, "own fd00:9::2 v4 10.6.1.1-10.6.1.20 v6 fd00:6::1-fd00:6::14 ", s.run(t, "kubectl get spidersubnets -o 'jsonpath={range .items[*]}{.metadata.name} {.spec.ips[*]} {end}'"))
}
