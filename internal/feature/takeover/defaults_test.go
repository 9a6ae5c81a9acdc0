package takeover_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/takeover"
)

func TestNetworkWhoseFirstPluginChangesIsNamedInBothDirections(t *testing.T) {
	const bond = "master: [eth0, eth1], bond: {name: bond0, mode: 1}"
	for spec, changes := range map[string]bool{
		"cniType: vlan, vlan: {master: [eth0], vlanID: 1000}":                    true,
		"cniType: vlan, vlan: {master: [eth0], vlanID: 1000}, disableIPAM: true": true,
		"cniType: vlan, vlan: {" + bond + ", vlanID: 1000}":                      false,
		"cniType: macvlan, macvlan: {master: [eth0]}, disableIPAM: true":         false,
		"cniType: macvlan, macvlan: {master: [eth0], vlanID: 7}":                 false,
		"cniType: ipvlan, ipvlan: {" + bond + "}":                                false,
		"cniType: ovs, ovs: {bridge: br0}, disableIPAM: true":                    false,
	} {
		n := v2beta1.SpiderMultusConfig{Namespace: "n", Name: "v"}
		if err := yaml.UnmarshalStrict([]byte("{"+spec+"}"), &n.Spec); err != nil {
			t.Fatal(err)
		}
		c := &takeover.ClusterSnapshot{Networks: []*v2beta1.SpiderMultusConfig{&n}}
		for says, found := range map[string][]takeover.Finding{"add ifacer to": takeover.ReviewSwitchToHoldfast(c), "add vlan to": takeover.ReviewReturnToSpiderpool(c)} {
			if len(short(found)) > 0 != changes || strings.Contains(fmt.Sprint(found), says) != changes {
				t.Errorf("%s: %v", spec, found)
			}
		}
	}
}

func TestDefaultsThatDifferAreNamedUnlessTheValuesDecide(t *testing.T) {
	s := afterSpiderpool(t)
	differences := func(values string) []string {
		_, findings := s.takeOver(t, takeover.Options{DryRun: true, Values: []byte(values)})
		return slices.DeleteFunc(short(findings), func(line string) bool { return strings.HasPrefix(line, "needed: ") })
	}
	equal(t, []string{
		"differs: values ipam.coolDown", "differs: values ipam.enableLinkDetection", "differs: values ipam.gc.statelessPod.zombieOnNotReadyNode",
		"differs: values ipam.gc.statelessPod.zombieOnReadyNode", "differs: values ipam.statefulSetPoolChange", "differs: values spiderpoolAgent.tuneSysctlConfig",
	}, differences(""))

	s.create(t, "SpiderIPPool", `metadata: {name: rack}, spec: {subnet: 10.9.0.0/24, ips: [10.9.0.9], nodeName: [a]}`)
	s.create(t, "SpiderMultusConfig", `metadata: {namespace: default, name: fast}, spec: {cniType: sriov, sriov: {resourceName: a.example/b}}`)
	s.create(t, "SpiderMultusConfig", `metadata: {namespace: default, name: tagged}, spec: {cniType: macvlan, macvlan: {master: [eth0], vlanID: 7}}`)
	s.run(t, `kubectl run ported -n default --image none --port 80 --annotations 'k8s.v1.cni.cncf.io/network-status=[{"name":"default/tagged","default":true}]' \
		--override-type strategic --overrides '{"spec":{"containers":[{"name":"ported","ports":[{"containerPort":80,"hostPort":80}]}]}}'`)
	equal(t, []string{
		"differs: Pod default/ported hostPort", "differs: values plugins.installSriovCNI", "differs: values spiderpoolAgent.prometheus.prometheusRule.spiderpoolNames",
		"differs: values spiderpoolController.podNodeAffinity.enabled", "unsupported: SpiderMultusConfig default/tagged spec",
	}, differences(`{ipam: {statefulSetPoolChange: switch, coolDown: 1s, enableLinkDetection: false, gc: {statelessPod: {zombieOnReadyNode: false, zombieOnNotReadyNode: false}}},
  spiderpoolAgent: {tuneSysctlConfig: true, prometheus: {enabled: true}}, multus: {pluginNamespaces: [kube-system]}}`))
}

func TestReturnNamesTheAnnotationsThatSpiderpoolIgnores(t *testing.T) {
	s := afterSpiderpool(t)
	s.run(t, `kubectl patch statefulset db -n default --patch '{"metadata": {"annotations": {"holdfast.dev/address-retention": "{whenScaled: Retain}"}},
		"spec": {"template": {"metadata": {"annotations": {"holdfast.dev/addresses": "{}"}}}}}'`)
	found := slices.DeleteFunc(short(takeover.ReviewReturnToSpiderpool(s.read(t))), func(line string) bool { return !strings.Contains(line, "StatefulSet") })
	equal(t, []string{
		"differs: StatefulSet default/db metadata.annotations[holdfast.dev/address-retention]", "differs: StatefulSet default/db metadata.annotations[holdfast.dev/addresses]",
	}, found)
}
