package takeover_test

import (
	"strings"
	"testing"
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
