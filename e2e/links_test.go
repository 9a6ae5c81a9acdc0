//go:build e2e

//scenario:covers internal/ipam/selection/routed.go internal/ipam/selection/routers.go agent/gateway.go
//scenario:takes 1m

package e2e

import (
	"regexp"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestAddressGoesOnlyToALinkOnWhichItWorks(t *testing.T) {
	s := begin(t, "links", "ptp gives the node the address of a pool's gateway")
	node := s.workers()[0]
	lan := s.poolIn("lan", "10.6.0.0/16", "10.6.0.1", "10.6.44.1-10.6.44.8")
	vlan := s.poolIn("vlan", "10.68.0.0/16", "10.68.0.1", "10.68.44.1-10.68.44.8") // No node has an address in it.
	further := s.poolIn("further", "10.245.0.0/16", "10.245.255.1", "10.245.0.64-10.245.0.71")
	unused := s.poolIn("unused", "10.77.69.0/24", "10.77.69.1", "10.77.69.10-10.77.69.19") // No network names it either.
	routers := s.pool("routers", "10.6.44.9-10.6.44.10")
	s.poolIn("behind", "10.6.0.0/16", "10.6.44.9", "10.6.44.11")
	s.network("shop", "macvlan: {master: [ens192], ippools: {ipv4: ["+lan+"]}}")
	s.network("vlan", "enableCoordinator: false, macvlan: {master: [ens192], ippools: {ipv4: ["+vlan+"]}}")
	s.network("plain", "macvlan: {master: [ens192]}")
	const static = "holdfast.dev/addresses"
	pod := func(name string, annotations ...string) *corev1.Pod {
		return s.bare(name, template(name, "", onNode(node), func(t *corev1.PodTemplateSpec) {
			t.Annotations = map[string]string{}
			for i := 0; i < len(annotations); i += 2 {
				t.Annotations[annotations[i]] = annotations[i+1]
			}
		}))
	}

	for says, refused := range map[string]*corev1.Pod{
		lan + " has it and is for a LAN.*net1 is probably meant":             pod("static", networksAnnotation, "shop", static, `{"eth0": ["10.6.44.1"]}`),
		vlan + " has it and is not marked as routed.*net1 is probably meant": pod("static-vlan", networksAnnotation, "vlan", static, `{"eth0": ["10.68.44.1"]}`),
		"is not marked as routed.*the pod names no network":                  pod("no-network", poolAnnotation, use(unused)),
		"default-v4-ippool is for the cluster's routed network":              pod("no-pool", networksAnnotation, "plain"),
	} {
		s.shortEvent(refused, says)
	}
	if printed, err := s.plugin("why", "static"); err == nil || !strings.Contains(printed, "net1 is probably") {
		t.Errorf("why does not name the interface: %v", err)
	}

	pod("both", networksAnnotation, "plain", poolAnnotation, use(lan))
	s.bare("beside", template("beside", routers, onNode(node)))
	advice := s.shortEvent(pod("further", poolAnnotation, use(further)), "run `kubectl (annotate .*)`")
	s.must(s.kubectl("", strings.Fields(advice[1])...))
	both := s.ready("both", 1)
	s.drawn("both", s.interfaces(&both[0]), map[string]string{"eth0 IPv4": "10.244.0.16-10.244.255.239", "net1 IPv4": "10.6.44.1-10.6.44.8"})
	s.within("10.245.0.64", "10.245.0.71", s.ready("further", 1))
	s.within("10.6.44.10", "10.6.44.10", s.ready("beside", 1))

	if has, err := s.cluster.OnNode(s.ctx, node, "ip -br -4 address"); err != nil || regexp.MustCompile(` 10\.(6\.0|68\.0|77\.69)\.1/`).MatchString(has) {
		t.Errorf("the node has a router's address: %v\n%s", err, has)
	}
}
