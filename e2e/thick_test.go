//go:build e2e

//scenario:covers charts/ internal/install/
//scenario:takes 7m

package e2e

import (
	"context"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/e2e/cluster"
)

// The network's IPAM is in a second directory of plugins, and keeps its addresses on the node's disk. Its
// definition has no configuration.
const hostLocalNetwork = `
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: on-disk}
`

// onDiskFile is that network's file on the node.
const onDiskFile = `{"cniVersion": "1.0.0", "name": "on-disk", "type": "macvlan", "master": "ens192", "ipam": {"type": "elsewhere", "subnet": "10.9.200.0/24"}}`

// callMultus calls Multus for the network namespace e2e as a runtime does, with the command in CNI_COMMAND.
const (
	callMultus = `jq '.plugins[0] + {name, cniVersion}' /etc/cni/net.d/00-multus.conflist | CNI_CONTAINERID=e2e CNI_NETNS=/var/run/netns/e2e CNI_IFNAME=eth0 \
  CNI_PATH=/opt/cni/bin CNI_ARGS='K8S_POD_NAMESPACE=e2e-thick;K8S_POD_NAME=guest' /opt/cni/bin/multus`
	onDiskAddress = "/var/lib/cni/networks/on-disk/10.9.200.2"
)

func TestThickMultusServesCNI110AndASecondDirectoryAndRepeatsDroppedDELs(t *testing.T) {
	installed(t, "--set", thick+",cni.cniVersion=1.1.0,multus.multusCNI.daemon.pluginHostPaths={/opt/cni-elsewhere}")
	s := begin(t, "thick")
	node := s.workers()[0]
	onNode := func(script string) {
		t.Helper()
		_, err := s.cluster.OnNode(s.ctx, node, script)
		s.must(err)
	}
	t.Cleanup(func() {
		onNode("rm -rf /opt/cni-elsewhere/* /var/lib/cni/networks/on-disk /etc/cni/net.d/99-on-disk.conf")
	})
	onNode("echo '" + onDiskFile + "' >/etc/cni/net.d/99-on-disk.conf")
	onNode("cp /opt/cni/bin/host-local /opt/cni-elsewhere/elsewhere; export CNI_COMMAND=STATUS; " + callMultus)
	s.must(s.kubectl(hostLocalNetwork, "apply", "--filename=-"))
	s.deployment("web", 3, template("web", s.pool("p", "10.6.26.1-10.6.26.60"), spread))
	s.ready("web", 3)

	// The runtime of these nodes would repeat a DEL itself, and CRI-O does not. So the scenario is the runtime of
	// this pod, which has the node's network for the kubelet.
	s.bare("guest", template("guest", "", func(t *corev1.PodTemplateSpec) {
		t.Annotations = map[string]string{networkAnnotation: s.namespace + "/on-disk"}
		t.Spec.NodeName, t.Spec.HostNetwork = node, true
	}))
	onNode("ip netns add e2e; export CNI_COMMAND=ADD; " + callMultus)
	onNode(`mv /run/multus/multus.sock{,.away}; export CNI_COMMAND=DEL; ` + callMultus + `
test -e ` + onDiskAddress + `; ip netns delete e2e; mv /run/multus/multus.sock{.away,}`)
	// The daemon gets the DEL of a second sandbox, and the network fails it.
	second := strings.ReplaceAll(callMultus, "=e2e CNI_NETNS=/var/run/netns/e2e", "=e2e2 CNI_NETNS=/var/run/netns/e2e2")
	onNode("ip netns add e2e2; export CNI_COMMAND=ADD; " + second)
	onNode(`mv /opt/cni-elsewhere/elsewhere{,.away}; export CNI_COMMAND=DEL; ` + second + `
grep -rq e2e2 /var/lib/cni/networks/on-disk; ip netns delete e2e2; mv /opt/cni-elsewhere/elsewhere{.away,}`)
	s.must(s.kubectl("", "delete", "pod", "guest"))
	s.await(patience, "both addresses are free", func(ctx context.Context) error {
		_, err := s.cluster.OnNode(ctx, node, "test -z \"$(find /var/lib/cni/networks/on-disk -name '10.*')\"")
		return err
	})
}

// The upgrade also renames the agents' ConfigMap, so the old agent has only its own copy of the settings.
func TestPodsStartOnANodeWithTheOldDaemonAfterASwitchToThinWithOnDelete(t *testing.T) {
	installed(t, "--set", thick)
	s := begin(t, "to-thin")
	pool, pilot, old := s.pool("p", "10.6.26.65-10.6.26.124"), s.workers()[0], s.workers()[1]
	const ofNodes = "app.kubernetes.io/name=holdfast,app.kubernetes.io/component in (agent,multus)"
	starts := func(name, node string) {
		t.Helper()
		s.bare(name, template(name, pool, onNode(node)))
		s.ready(name, 1)
	}
	multuses := s.podsOf("multus")
	s.helm("upgrade", cluster.Release, "charts/holdfast", "--reset-then-reuse-values",
		"--set", thin+",spiderpoolAgent.updateStrategy.type=OnDelete,global.configName=renamed")
	starts("beside-daemon", old)

	s.must(s.kubectl("", "--namespace", cluster.Namespace, "delete", "pods", "--field-selector", "spec.nodeName="+pilot, "--selector", ofNodes))
	starts("on-pilot", pilot)

	// A changed pod has its kubelet renew its volumes. Its containers then start again, as after a boot.
	s.must(s.kubectl("", "--namespace", cluster.Namespace, "annotate", "pods", "--field-selector", "spec.nodeName="+old, "--selector", ofNodes, "e2e=boot"))
	_, err := s.cluster.OnNode(s.ctx, old, `crictl stopp $(crictl pods --quiet --state ready --label app.kubernetes.io/name=holdfast)`)
	s.must(err)
	starts("after-boot", old)
	if nodes := s.nodesWithNewPods("multus", multuses); !slices.Equal(nodes, []string{pilot}) {
		t.Errorf("%q have the thin Multus, want only %s", nodes, pilot)
	}

	s.helm("rollback", cluster.Release, "--wait")
	starts("rolled-back", pilot)
}
