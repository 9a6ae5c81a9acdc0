//go:build e2e

//scenario:covers agent/internal/node/wrongnetwork.go

package e2e

import (
	"fmt"
	"testing"
)

// After a boot of Talos, the runtime may find only the configuration of the cluster's own network. Here such a file
// comes first while the pod gets its next sandbox.
func TestPodThatGetsASandboxWithoutMultusIsWarnedAndKeepsItsAddress(t *testing.T) {
	s := begin(t, "boot")
	s.statefulSet("db", 1, template("db", s.pool("p", "10.6.13.104-10.6.13.109")))
	before := s.ready("db", 1)
	onNode := func(command string) {
		_, err := s.cluster.OnNode(s.ctx, before[0].Spec.NodeName, command)
		s.must(err)
	}
	const stop = "crictl stopp $(crictl pods --quiet --state ready --label io.kubernetes.pod.uid=%s)"
	const file = "/etc/cni/net.d/0-boot.conflist"
	onNode(fmt.Sprintf(stop, before[0].UID))
	s.must(s.kubectl("", "wait", "pod/db-0", "--for=jsonpath={.status.containerStatuses[0].restartCount}=1", "--timeout=1m"))
	if events, err := s.cluster.Kubectl(s.ctx, "", "get", "events", "--namespace", s.namespace, "--output=name", "--field-selector=reason=WrongNetwork"); err != nil || events != "" {
		s.Errorf("a new sandbox of Multus has the events %q (%v)", events, err)
	}
	s.Cleanup(func() { onNode("rm -f " + file) })
	onNode(fmt.Sprintf(`echo '{"cniVersion": "0.3.1", "name": "boot", "plugins": [{"type": "ptp", "ipam": {"type": "host-local", "subnet": "10.78.99.0/24"}}]}' >%s
for _ in $(seq 20); do crictl info | jq -e '.cniconfig.Networks[1].Config.Name == "boot"' && break; sleep 1; done
`+stop, file, before[0].UID))
	s.complains(&before[0], "Multus was not ready", "kubectl delete pod db-0")
	s.logScheduling("kubectl get events --field-selector reason=WrongNetwork")
	onNode("rm " + file + `
for _ in $(seq 20); do crictl info | jq -e '.cniconfig.Networks[1].Config.Name == "boot"' || break; sleep 1; done`)
	s.deletePods(before...)
	s.keeps(before, s.ready("db", 1, before...))
}
