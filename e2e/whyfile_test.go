//go:build e2e

//scenario:covers cmd/kubectl-holdfast/ internal/ipam/forecast/

package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// fileWithNetwork has a network, a pool of the addresses from 10.6.158.1 to a last one, and a StatefulSet.
const fileWithNetwork = `apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata: {name: lan}
spec: {cniType: macvlan, macvlan: {master: [ens192]}}
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata: {name: %[1]s}
spec: {subnet: 10.6.0.0/16, ips: [10.6.158.1-10.6.158.%[2]d]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: %[3]s
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db}
      annotations:
        v1.multus-cni.io/default-network: %[1]s/lan
        ipam.spidernet.io/ippool: '{"ipv4": ["%[1]s"]}'
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: nginx, image: nginx, imagePullPolicy: IfNotPresent}]
`

func TestWhyJudgesAFileBeforeAndAfterItIsApplied(t *testing.T) {
	s := begin(t, "whyfile")
	file := func(last int, replicas string) string {
		return fmt.Sprintf(fileWithNetwork, s.namespace, last, replicas)
	}
	why := func(what, text string, passes bool, says string) {
		t.Helper()
		command := s.cluster.Command(s.ctx, "kubectl-holdfast", "why", "--namespace", s.namespace, "-f", "-")
		command.Stdin = strings.NewReader(text)
		printed, err := command.CombinedOutput()
		t.Logf("$ kubectl holdfast why -f - # %s\n%s", what, printed)
		if (err == nil) != passes || !strings.Contains(strings.Join(strings.Fields(string(printed)), " "), says) {
			t.Errorf("%s: %v, want %q", what, err, says)
		}
	}
	why("nothing is applied yet", file(2, "2"), true, "can be used")
	why("replicas in quotes", file(2, `"2"`), false, "spec.replicas")
	s.pools = append(s.pools, s.namespace)
	s.must(s.kubectl(file(2, "2"), "apply", "-f", "-"))
	s.ready("db", 2)
	s.counts(grace, s.namespace, 2)
	why("the same file, while its pods run", file(2, "2"), true, "has 10.6.158.")
	why("one more pod", file(2, "3"), false, "needs 1 more and gets 0")
	why("one more pod, and one more address", file(3, "3"), true, "can be used")
}
