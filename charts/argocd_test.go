package charts_test

import "testing"

// argoClaims are about the chart as Argo CD renders it: with the cluster's kinds, and without lookup.
func argoClaims(t *testing.T, c *chart) {
	claim(t, "Argo CD's first sync has the objects whose kinds the cluster lacks", func(t *testing.T) {
		r := c.render(t, "--api-versions=v1,v1/Namespace,apps/v1,apps/v1/Deployment", poolV4, namedNetwork,
			"multus.multusCNI.defaultCniSpec.cniType=macvlan,multus.multusCNI.defaultCniSpec.macvlan.master={ens192}")
		equal(t, "objects", r.keys("Spider"), []string{"SpiderCoordinator/default", "SpiderIPPool/default-v4-ippool", "SpiderMultusConfig/underlay"})
	})
	claim(t, "Argo CD prunes nothing that Helm keeps", func(t *testing.T) {
		for key, object := range c.render(t, poolV4, poolV6) {
			annotations := object.GetAnnotations()
			equal(t, key+" is never pruned", annotations["argocd.argoproj.io/sync-options"] == "Prune=false", annotations["helm.sh/resource-policy"] == "keep")
		}
	})
	claim(t, "two renderings are the same, so Argo CD sees no drift", func(t *testing.T) {
		equal(t, "objects", c.render(t, poolV6, poolV4), c.render(t, poolV4, poolV6))
	})
	claim(t, "the CRD of another product can be left alone", func(t *testing.T) {
		absent(t, objects("CustomResourceDefinition/"), c.render(t, "multus.installCRD=false"), c.render(t))
	})
}
