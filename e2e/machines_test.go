//go:build e2e

//scenario:covers internal/kube/identity/ internal/kube/ipamclaim/ internal/controller/pins/ internal/feature/machines/ipamclaims/ cni/quiet/ e2e/kubevirt/
//scenario:takes 15m

package e2e

import (
	"fmt"
	"maps"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// bridges are Holdfast's network on a bridge, and the reference plugin with an IPAM on the same one.
const bridges = `
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata: {name: vlan-120, namespace: kube-system}
spec:
  cniType: bridge
  allowPersistentIPs: true
  bridge: {name: br120, ippools: {ipv4: [e2e-machines-four], ipv6: [e2e-machines-six]}}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: reference, namespace: kube-system}
spec:
  config: |
    {"cniVersion": "0.3.1", "name": "reference", "type": "bridge", "bridge": "br120",
     "ipam": {"type": "spiderpool", "default_ipv4_ippool": ["e2e-machines-four"], "clean_gateway": true}}
`

func multusNetwork(name, definition string) string {
	return fmt.Sprintf("{name: %s, multus: {networkName: kube-system/%s}}", name, definition)
}

func TestVirtualMachinesKeepTheirAddressesAndMigrateQuietly(t *testing.T) {
	s := begin(t, "machines")
	l := s.newLAN("br120", "10.120.0.1/24", "fd00:120::1/64")
	pool := s.poolWith("four", v2beta1.IPPoolSpec{Subnet: "10.120.0.0/24", IPs: v2beta1.Ranges{"10.120.0.10-10.120.0.99"}, Gateway: "10.120.0.1"})
	s.poolWith("six", v2beta1.IPPoolSpec{Subnet: "fd00:120::/64", IPs: v2beta1.Ranges{"fd00:120::10-fd00:120::99"}, Gateway: "fd00:120::1"})
	s.shell(`kubectl apply -f - <<<"$1"`, bridges)
	s.Cleanup(func() { s.shell(`kubectl delete -f - <<<"$1"`, bridges) })
	s.installKubeVirt()

	reference, ours := l.migration("reference", "02:00:00:00:01:01"), l.migration("vlan-120", "02:00:00:00:01:02")
	t.Log("plugin bridge with an IPAM:", reference)
	t.Log("cniType bridge of Holdfast:", ours)
	if reference.isQuiet() {
		t.Error("the reference plugin does not show the fault, so the comparison proves nothing")
	}
	if !ours.isQuiet() {
		t.Error("the migration was not quiet")
	}
	s.counts(patience, pool, 0)
	l.lifeOfAMachine(pool)
}

// migration starts a machine in a network, observes one migration, and deletes the machine.
func (l lan) migration(network, mac string) outage {
	l.defineMachine(network, "", multusNetwork("lan", network), fmt.Sprintf("{name: lan, bridge: {}, macAddress: %q}", mac))
	m := l.boot(network)
	addr := m.cards["lan"].IPv4.Addr()
	l.reaches(addr)
	o := l.observe(addr, mac, func() {
		// Copying the memory takes as long as ten pings.
		m.migrate(network, false, func() { l.shell(`docker exec "$1" ping -c 10 -W 1 "$2" || true`, l.container, addr.String()) })
	})
	m.isRecorded()
	m.powerOff(func() { l.must(l.kubectl("", "delete", "vm", network, "--wait=false")) })
	return o
}

// lifeOfAMachine follows a machine with two interfaces in one network, and without hardware addresses of its own.
// One address is in a claim before the machine exists. The template names the other, and its claim comes after the pod.
func (l lan) lifeOfAMachine(pool string) {
	claim := func(name string) {
		l.must(l.kubectl(fmt.Sprintf(`{"apiVersion": "k8s.cni.cncf.io/v1alpha1", "kind": "IPAMClaim",
			"metadata": {"name": %q, "labels": {"kubevirt.io/vm": "db"}}, "spec": {"network": "vlan-120", "interface": ""}}`, name), "create", "-f", "-"))
	}
	claim("db.backup")
	l.must(l.kubectl("", "patch", "ipamclaim/db.backup", "--subresource=status", "--type=merge", "--patch", `{"status": {"ips": ["10.120.0.77/24"]}}`))
	l.counts(patience, pool, 1)
	l.defineMachine("db", `labels: {claims: "true"}, annotations: {holdfast.dev/addresses: '{"lan": ["10.120.0.55"]}'}`,
		multusNetwork("lan", "vlan-120")+","+multusNetwork("backup", "vlan-120"), "{name: lan, bridge: {}}, {name: backup, bridge: {}}")
	l.field("vmi/db", ".status.phase", "Scheduling")
	claim("db.lan")
	m := l.boot("db")
	first := maps.Clone(m.cards)
	if got := fmt.Sprint(first["lan"].IPv4, first["backup"].IPv4, first["lan"].Gateway); got != "10.120.0.55/24 10.120.0.77/24 10.120.0.1" {
		l.Fatalf("DHCP has given the guest %s", got)
	}
	after := func(event string) {
		l.Logf("after %s, on %s: %v", event, m.pod.Spec.NodeName, m.cards)
		if !maps.Equal(m.cards, first) {
			l.Fatalf("the guest had %v", first)
		}
		for _, c := range m.cards {
			l.reaches(c.IPv4.Addr())
			l.reaches(c.IPv6.Addr())
		}
		m.isRecorded()
	}
	after("the start")
	if o := l.observe(first["lan"].IPv6.Addr(), first["lan"].MAC, func() { m.migrate("fails", true, func() { l.check("during a migration") }) }); o.moves > 0 || o.lost > 5 {
		l.Errorf("a migration that fails: %s", o)
	}
	after("a failed migration")
	m.migrate("moves", false, func() {})
	after("a migration")
	m.powerOff(func() { m.control("stop") })
	m.control("start")
	m = l.boot("db")
	after("stop and start")
	m.powerOff(func() { m.control("restart") })
	m = l.boot("db")
	after("a restart")
	back := m.loseNode()
	m = l.boot("db")
	after("the loss of its node")
	back()

	m.powerOff(func() { l.must(l.kubectl("", "delete", "vm/db", "ipamclaim/db.lan", "--wait=false")) })
	l.counts(patience, pool, 1)
	l.must(l.kubectl("", "delete", "ipamclaim/db.backup"))
	l.counts(patience, pool, 0)
}

// control sends a request of virtctl.
func (m *machine) control(verb string) {
	m.Helper()
	m.must(m.cluster.Kube.RESTClient().Put().AbsPath("/apis/subresources.kubevirt.io/v1/namespaces", m.namespace, "virtualmachines", m.name, verb).
		SetHeader("Content-Type", "application/json").Body([]byte("{}")).Do(m.ctx).Error())
}

// loseNode stops kubelet and agent of the machine's node, and deletes its pod by force, as fencing does.
func (m *machine) loseNode() (back func()) {
	node := m.pod.Spec.NodeName
	back = func() {
		m.must(m.cluster.StartAgent(m.ctx, node))
		m.must(m.cluster.AwaitAgents(m.ctx))
	}
	m.Cleanup(back)
	m.cordon(node)
	m.must(m.cluster.StopAgent(m.ctx, node))
	m.powerOff(func() { m.must(m.kubectl("", "delete", "pod", m.pod.Name, "--force")) })
	return back
}
