package admission_test

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

func (s *server) linkWarnings(t *testing.T, _ *server) {
	const kind, onePod = "SpiderMultusConfig", "cniType vlan serves one pod on each node"
	s.warns(t, kind, "link-a", `{cniType: macvlan, macvlan: {master: [nic], vlanID: 7}}`)
	s.warns(t, kind, "link-b", `{cniType: macvlan, macvlan: {master: [nic], vlanID: 7}}`)
	s.warns(t, kind, "link-b", `{cniType: ipvlan, ipvlan: {master: [nic]}}`)
	s.warns(t, kind, "link-b", `{cniType: macvlan, macvlan: {master: [nic]}}`)
	for _, keys := range []string{"master: [nic], vlanID: 7", "master: [nic.7]"} {
		s.warns(t, kind, "link-b", `{cniType: ipvlan, ipvlan: {`+keys+`}}`, "both this network and network default/link-a, because Linux allows macvlan or ipvlan on nic.7, not both")
	}
	s.warns(t, kind, "link-b", `{cniType: vlan, vlan: {master: [nic], vlanID: 7}}`, onePod, "network default/link-a, because Linux allows one interface for the VLAN nic.7")
	s.warns(t, kind, "link-b", `{cniType: vlan, vlan: {master: [nic], vlanID: 8}}`, onePod)
	s.warns(t, kind, "link-a", `{cniType: macvlan, macvlan: {master: [nic], vlanID: 8}}`, "network default/link-b, because Linux allows one interface for the VLAN nic.8")

	const bonded = `{cniType: ipvlan, ipvlan: {master: [n1, n2], bond: {name: lag, mode: 1, options: %q}}}`
	s.warns(t, kind, "link-b", fmt.Sprintf(bonded, "primary=n1"), "add fail_over_mac=active or primary_reselect=failure")
	s.warns(t, kind, "link-b", fmt.Sprintf(bonded, "primary=n1; fail_over_mac = active"))
	s.warns(t, kind, "link-a", `{cniType: macvlan, macvlan: {master: [lag]}}`, "Linux allows macvlan or ipvlan on lag, not both")

	tenant := apitest.Must[*corev1.Namespace](t)(s.kube.CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{GenerateName: "links-"}, metav1.CreateOptions{}))
	apitest.Must[*v2beta1.SpiderMultusConfig](t)(s.kinds.MultusConfigs(tenant.Name).Create(t.Context(), &v2beta1.SpiderMultusConfig{
		Name: "private",
		Spec: v2beta1.MultusConfigSpec{CNIType: v2beta1.CNITypeIPvlan, IPvlan: &v2beta1.SubInterface{Master: []string{"spare"}}},
	}, metav1.CreateOptions{}))
	s.warns(t, kind, "link-a", `{cniType: macvlan, macvlan: {master: [spare]}}`, "both this network and a network of another namespace")
}

func (s *server) bondOptions(t *testing.T, _ *server) {
	const kind, bonded = "SpiderMultusConfig", `{cniType: macvlan, macvlan: {master: [o1, o2], mtu: %d, bond: {name: opts, mode: 1, options: %q}}}`
	s.refuses(t, kind, "options", fmt.Sprintf(bonded, 0, "lacp_rate=fast"), "spec.macvlan.bond.options", "lacp_rate, which has no effect in mode 1")
	s.refuses(t, kind, "options", fmt.Sprintf(bonded, 0, "miimon=100;updelay=150"), "use a multiple of miimon")
	// An earlier release has accepted this option.
	s.failing.Store(true)
	s.taken(t, kind, "options", fmt.Sprintf(bonded, 0, "min_links=1"))
	s.failing.Store(false)
	s.taken(t, kind, "options", fmt.Sprintf(bonded, 1400, "min_links=1"))
	s.refuses(t, kind, "options", fmt.Sprintf(bonded, 1400, "min_links=1;ad_select=count"), "ad_select, which has no effect")
}
