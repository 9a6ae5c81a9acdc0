//go:build e2e

//scenario:covers charts/ internal/install/
//scenario:takes 5m

package e2e

import (
	"context"
	"testing"

	"github.com/holdfast-ipam/holdfast/e2e/cluster"
)

// The nodes get the directories of a distribution of Kubernetes, and the chart its name. They lack macvlan and ptp,
// which the chart installs. Multus is thick, because its daemon has to follow the links of the other plugins.
func TestPodsStartWhereADistributionHasItsNetworkPlugins(t *testing.T) {
	for platform, at := range map[string]struct{ plugins, configurations, bundle string }{
		"k3s":      {"/var/lib/rancher/k3s/data/cni", "/var/lib/rancher/k3s/agent/etc/cni/net.d", "/var/lib/rancher/k3s/data/current/bin"},
		"microk8s": {"/var/snap/microk8s/current/opt/cni/bin", "/var/snap/microk8s/current/args/cni-network", "/snap/microk8s/current/opt/cni/bin"},
	} {
		t.Run(platform, func(t *testing.T) {
			c, err := cluster.Open()
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() {
				if err := c.RestoreCNI(context.Background(), at.plugins, at.configurations, at.bundle); err != nil {
					t.Error(err)
				}
			})
			// The chart leaves the directories before they are removed, because its installers put deleted files back.
			t.Cleanup(func() { upgrade(t, "--set", thin) })
			if err := c.MoveCNI(t.Context(), at.plugins, at.configurations, at.bundle); err != nil {
				t.Fatal(err)
			}
			upgrade(t, "--set", thick+",platform="+platform)
			s := begin(t, platform)
			pool := s.pool("p", "10.6.23.1-10.6.23.4")
			s.statefulSet("web", 3, template("web", pool, spread, probed))
			s.deployment("front", 2, template("front", "", noAnnotations))
			for _, node := range s.workers() {
				_, err := c.OnNode(s.ctx, node, "test -L "+at.plugins+"/portmap && grep -q portmap "+at.configurations+"/00-multus.conflist")
				s.must(err)
			}
			before := s.ready("web", 3)
			s.ready("front", 2)
			s.deletePods(before...)
			s.keeps(before, s.ready("web", 3, before...))
		})
	}
}
