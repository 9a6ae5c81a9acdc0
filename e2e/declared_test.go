//go:build e2e

//scenario:covers cni/prepare.go cni/mac.go cni/internal/podlink/ cni/coordinator/learned.go cni/coordinator/routers.go cni/coordinator/follow.go agent/forwarding.go internal/ipam/forecast/mac.go
//scenario:takes 30s

package e2e

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestPodIsOnTheLANExactlyAsDeclared(t *testing.T) {
	s := begin(t, "declared")
	const named = "0a:1b:ff:00:00:01"
	four, six := s.pool("four", "10.6.184.1-10.6.184.9"), s.poolIn("six", advertisedPrefix, "fd00:6:ffff::1", "fd00:6:ffff::10-fd00:6:ffff::1f")
	bare := s.poolIn("bare", advertisedPrefix, "", "fd00:6:ffff::20-fd00:6:ffff::2f")
	const network = "---\n{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderMultusConfig, metadata: {name: %s}, spec: " +
		"{cniType: macvlan, macvlan: {master: [ens192], ippools: {%s}}, coordinator: {podMACPrefix: '0a:1b'}}}\n"
	s.must(s.kubectl(fmt.Sprintf(network, "four", "ipv4: ["+four+"]")+fmt.Sprintf(network, "dual", "ipv4: ["+four+"], ipv6: ["+six+"]")+fmt.Sprintf(`---
{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: iot}, spec: {config: '{"cniVersion": "0.3.1", "name": "iot", "plugins": [
  {"type": "macvlan", "master": "ens192", "ipam": {"type": "spiderpool", "default_ipv6_ippool": [%q], "routes": [{"dst": "::/0", "gw": "fe80::1"}]}}, {"type": "sbr"}]}'}}`, bare),
		"apply", "-f", "-"))
	s.await(grace, "the networks are rendered", func(context.Context) error {
		return s.kubectl("", "get", "network-attachment-definitions", "four", "dual", "-o", "name")
	})
	in := func(key, value string) option {
		return func(t *corev1.PodTemplateSpec) { t.Annotations = map[string]string{key: value} }
	}
	before, withMAC := s.switchTable(), `[{"name": "iot", "mac": "`+named+`"}]`
	s.statefulSet("db", 1, template("db", "", in(networkAnnotation, s.namespace+"/dual")))
	s.bare("web", template("web", "", in(networkAnnotation, s.namespace+"/four")))
	s.bare("matter", template("matter", "", in(networksAnnotation, withMAC)))
	s.bare("hub", template("hub", "", in(networksAnnotation, "four,four")))
	db, web, matter, hub := s.ready("db", 1), s.ready("web", 1)[0], s.ready("matter", 1)[0], s.ready("hub", 1)[0]

	// Each pod learns the router. Only a further interface without an IPv6 pool forms an address, and each answers from it.
	shows := func(pod *corev1.Pod, command, words string) {
		t.Helper()
		s.await(grace, fmt.Sprintf("%s in %s shows %q", command, pod.Name, words), func(context.Context) error {
			if printed := s.inPod(pod, "sh", "-c", command+" 2>&1 || true"); !strings.Contains(printed, words) {
				return fmt.Errorf("it shows %s", printed)
			}
			return nil
		})
	}
	for _, pod := range []*corev1.Pod{&db[0], &web, &matter} {
		shows(pod, "ip -6 route show proto ra", "default via fe80::1")
		if formed := s.inPod(pod, "ip", "-6", "address", "show", "dynamic"); formed != "" {
			t.Errorf("%s has formed an address: %s", pod.Name, formed)
		}
	}
	shows(&db[0], "ip -6 route get fd00:99::2", "src "+s.interfaces(&db[0])["eth0 IPv6"].Addr().String())
	for _, nic := range []string{"net1", "net2"} {
		formed := `$(ip -6 -o address show dynamic dev ` + nic + ` | awk '{sub("/.*", "", $4); print $4}')`
		shows(&hub, "ip -6 route get fd00:99::2 from "+formed, "dev "+nic+" table")
	}

	// A host of the LAN reaches nothing through a pod.
	apiServer := netip.MustParseAddrPort("10.96.0.1:443")
	s.router.Run(t, "ip", "route", "add", apiServer.Addr().String(), "via", s.interfaces(&hub)["net1 IPv4"].Addr().String())
	_, _ = s.router.Ask(t, "udp", netip.Addr{}, apiServer)
	shows(&hub, `awk '/^Ip: [0-9]/ {print "forwarded " $7 ", refused " $6 "."}' /proc/net/snmp`, "forwarded 0, refused 1.")

	// The switch sees only the MAC addresses that are declared, and a replica keeps its own.
	shows(&matter, "ip link show net1", named)
	mac := s.macOf(&db[0])
	s.deletePods(db...)
	if again := s.macOf(&s.ready("db", 1, db...)[0]); again != mac {
		t.Errorf("db-0 had the MAC address %s, and has %s", mac, again)
	}
	table := s.switchTable()
	for _, node := range s.nodes() {
		nic, links := s.linksOnUnderlay(node.Name)
		for seen, port := range table {
			if _, wasKnown := before[seen]; port == nic.Parent && !wasKnown && seen != nic.MAC && !strings.HasPrefix(seen, "0a:1b:") {
				t.Errorf("the switch has seen %s from %s", seen, node.Name)
			}
		}
		for _, l := range links {
			if strings.HasPrefix(l.MAC, "0a:1b:") && table[l.MAC] != nic.Parent {
				t.Errorf("the switch has not seen %s from %s", l.MAC, node.Name)
			}
		}
	}

	twins := `{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: twins}, spec: {replicas: 2, selector: {matchLabels: {app: twins}}, template: {
  metadata: {labels: {app: twins}, annotations: {` + networksAnnotation + `: '` + withMAC + `'}}, spec: {containers: [{name: c, image: nginx}]}}}}`
	warnings := s.shell(`kubectl --namespace "$1" apply --dry-run=server -f - <<<"$2" 2>&1`, s.namespace, twins)
	for _, words := range []string{"/twins would share the MAC address " + named, named + " with Pod matter"} {
		if !strings.Contains(warnings, words) {
			t.Errorf("kubectl apply says %q, want %q", warnings, words)
		}
	}
}
