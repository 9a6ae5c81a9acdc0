package charts_test

import (
	"slices"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

const (
	noSubnets        = "ipam.spiderSubnet.enable=false"
	noAutomaticPools = "ipam.spiderSubnet.autoPool.enable=false"
	defaultSubnets   = poolV4 + "," + poolV6 + ",clusterDefaultPool.ipv4SubnetName=four,clusterDefaultPool.ipv6SubnetName=six"
)

func (r release) subnetSettings(t *testing.T) application.Settings {
	t.Helper()
	return file[application.Settings](t, r, agentConfig, "subnets.yml")
}

// rolesThatMay finds the ClusterRoles that allow a verb for a resource of a group.
func rolesThatMay(verb, group, resource string) lookup {
	return func(r release) []string {
		return slices.DeleteFunc(r.keys("ClusterRole/"), func(key string) bool {
			return !slices.ContainsFunc(r[key].(*rbacv1.ClusterRole).Rules, func(rule rbacv1.PolicyRule) bool {
				return slices.Contains(rule.Verbs, verb) && slices.Contains(rule.APIGroups, group) && slices.Contains(rule.Resources, resource)
			})
		})
	}
}

func subnetClaims(t *testing.T, c *chart) {
	claim(t, "rights", func(t *testing.T) { subnetRightsClaims(t, c) })
	claim(t, "default subnets", func(t *testing.T) { defaultSubnetClaims(t, c) })
	claim(t, "an empty list of owners leaves the built-in kinds", func(t *testing.T) {
		settings := c.render(t, "--set-json=ipam.spiderSubnet.autoPool.owners=[]").subnetSettings(t)
		equal(t, "kinds", settings.Kinds(), new(application.Settings).Kinds())
	})
}

func subnetRightsClaims(t *testing.T, c *chart) {
	const spiderpool = "spiderpool.spidernet.io"
	onlyController := []string{"ClusterRole/holdfast-controller"}
	claim(t, "only the controller writes subnets and pools", func(t *testing.T) {
		for _, right := range [][2]string{{"patch", "spidersubnets"}, {"update", "spidersubnets/status"}, {"create", "spiderippools"}, {"delete", "spiderippools"}} {
			equal(t, right[0]+" "+right[1], rolesThatMay(right[0], spiderpool, right[1])(c.render(t)), onlyController)
		}
	})
	claim(t, "no role may delete a subnet", func(t *testing.T) {
		control := literal(t, `{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, rules: [{apiGroups: [`+spiderpool+`], resources: [spidersubnets], verbs: [delete]}]}`)
		absent(t, rolesThatMay("delete", spiderpool, "spidersubnets"), c.render(t, defaultSubnets, "--is-upgrade"), control)
	})
	claim(t, "the controller may watch each kind that gets pools", func(t *testing.T) {
		settings := c.render(t).subnetSettings(t)
		for _, kind := range settings.Kinds() {
			if roles := rolesThatMay("watch", kind.GroupKind().Group, kind.Resource)(c.render(t)); !slices.Contains(roles, onlyController[0]) {
				t.Errorf("only %q may watch %s", roles, kind.GroupKind())
			}
		}
	})
	claim(t, "without automatic pools no role may delete pools, or watch workloads for them", func(t *testing.T) {
		for _, off := range []string{noSubnets, noAutomaticPools} {
			absent(t, rolesThatMay("delete", spiderpool, "spiderippools"), c.render(t, off), c.render(t))
			absent(t, rolesThatMay("watch", "batch", "cronjobs"), c.render(t, off, "spiderpoolController.watchWorkloads.enabled=false"), c.render(t))
			absent(t, rolesThatMay("watch", "apps.kruise.io", "clonesets"), c.render(t, off), c.render(t))
		}
	})
	claim(t, "without subnets no role may watch or write them", func(t *testing.T) {
		for _, off := range []string{noSubnets, "ipam.enableSpiderSubnet=false"} {
			absent(t, rolesThatMay("watch", spiderpool, "spidersubnets"), c.render(t, off), c.render(t, noAutomaticPools))
			absent(t, rolesThatMay("patch", spiderpool, "spidersubnets"), c.render(t, off), c.render(t, noAutomaticPools))
		}
	})
}

func defaultSubnetClaims(t *testing.T, c *chart) {
	subnets := objects("SpiderSubnet/")
	claim(t, "a named subnet has the pool's addresses, and outlasts the release", func(t *testing.T) {
		r := c.render(t, defaultSubnets)
		for name, poolName := range map[string]string{"four": "default-v4-ippool", "six": "default-v6-ippool"} {
			subnet, pool := get[v2beta1.SpiderSubnet](t, r, "SpiderSubnet/"+name), get[v2beta1.SpiderIPPool](t, r, "SpiderIPPool/"+poolName).Spec
			equal(t, "spec", subnet.Spec, v2beta1.SubnetSpec{IPVersion: pool.IPVersion, Subnet: pool.Subnet, IPs: pool.IPs, Gateway: pool.Gateway})
			equal(t, "resource-policy", subnet.Annotations["helm.sh/resource-policy"], "keep")
		}
	})
	claim(t, "there is none without a name, a default pool or the feature", func(t *testing.T) {
		for _, values := range []string{poolV4, "clusterDefaultPool.ipv4SubnetName=four", defaultSubnets + "," + noSubnets} {
			absent(t, subnets, c.render(t, values), c.render(t, defaultSubnets))
		}
	})
}
