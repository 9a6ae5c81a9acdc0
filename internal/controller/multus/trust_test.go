package multus_test

import (
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/controller/multus"
)

func TestOnlyTrustedNamespacesActOnTheNodes(t *testing.T) {
	for _, test := range []struct{ spec, refused string }{
		{`{cniType: custom, customCNI: '{"type":"x"}'}`, "spec.cniType custom runs any CNI plugin"},
		{`{customCNI: '{"type":"x"}'}`, "spec.cniType custom runs any CNI plugin"},
		{`{}`, "spec.cniType custom runs any CNI plugin"}, // a configuration that lies on the nodes
		{`{cniType: macvlan, macvlan: {master: [a]}, chainCNIJsonData: ['{"type":"x"}']}`, "spec.chainCNIJsonData runs any CNI plugin"},
		{`{cniType: macvlan, macvlan: {master: [a, b], bond: {name: c, mode: 1}}}`, "spec.macvlan.bond bonds interfaces"},
		{`{cniType: vlan, vlan: {master: [a, b], bond: {name: c, mode: 1}, vlanID: 3}}`, "spec.vlan.bond bonds interfaces"},
		{`{cniType: ipvlan, ipvlan: {master: [a], vlanID: 3}}`, "spec.ipvlan.vlanID makes an interface"},
		{`{cniType: ovs, ovs: {bridge: a, deviceID: "0000:03:00.1"}}`, "spec.ovs.deviceID takes a device"},

		{`{cniType: macvlan, macvlan: {master: [a]}}`, ""},
		{`{cniType: ipvlan, ipvlan: {master: [a], vlanID: 0}}`, ""},
		{`{cniType: vlan, vlan: {master: [a], vlanID: 3}}`, ""},
		{`{cniType: sriov, sriov: {resourceName: a/b, vlanID: 3}}`, ""},
		{`{cniType: ovs, ovs: {bridge: a}}`, ""},
	} {
		smc := multusConfig(t, "x", test.spec)
		for _, trusted := range []string{"", "kube-system", "a,kube-system"} {
			if err := multus.CheckNamespaceMayChangeNodes(smc, trusted); err != nil {
				t.Errorf("%s of namespace kube-system is refused where %q may have it: %v", test.spec, trusted, err)
			}
		}
		smc.Namespace = "team"
		err := multus.CheckNamespaceMayChangeNodes(smc, "kube-system,team-b")
		if (err != nil) != (test.refused != "") || err != nil && !strings.HasPrefix(err.Error(), test.refused) {
			t.Errorf("%s of another namespace is told %v, want %q", test.spec, err, test.refused)
		}
	}
}
