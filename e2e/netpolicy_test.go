//go:build e2e

//scenario:covers internal/feature/netpolicy/

package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
)

const denyIngress = `
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: %s}
spec: {podSelector: %s, policyTypes: [Ingress]}
`

// awaitPrinted repeats a kubectl command until its output has the text, and logs command and output.
func (s *scenario) awaitPrinted(text, stdin string, args ...string) {
	s.Helper()
	var printed []byte
	s.await(grace, "kubectl "+args[0]+" prints "+text, func(ctx context.Context) (err error) {
		kubectl := s.cluster.Command(ctx, "kubectl", append([]string{"--namespace", s.namespace}, args...)...)
		kubectl.Stdin = strings.NewReader(stdin)
		if printed, err = kubectl.CombinedOutput(); err != nil || !strings.Contains(string(printed), text) {
			return fmt.Errorf("it printed %s (error: %v)", printed, err)
		}
		return nil
	})
	s.Logf("$ kubectl %s\n%s", strings.Join(args, " "), printed)
}

func TestNetworkPolicyIsWarnedOfTheInterfacesThatItDoesNotCover(t *testing.T) {
	s := begin(t, "netpolicy")
	s.must(s.kubectl(`
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: plain}
spec: {config: '{"cniVersion": "1.0.0", "name": "plain", "type": "macvlan", "master": "ens192"}'}
`, "apply", "-f", "-"))
	s.must(s.kubectl(fmt.Sprintf(denyIngress, "all", "{}"), "apply", "-f", "-"))
	s.statefulSet("db", 2, template("db", s.pool("eth0", "10.6.157.1-10.6.157.8"), annotated(networksAnnotation, "plain")))
	s.ready("db", 2)
	net1 := "the policy does not cover net1 (network " + s.namespace + "/plain) of pods db-0, db-1"
	s.awaitPrinted(net1+"; this traffic", "", "events", "--for", "networkpolicy/all")
	s.awaitPrinted("Warning: "+net1, fmt.Sprintf(denyIngress, "db", "{matchLabels: {app: db}}"), "apply", "--dry-run=server", "-f", "-")

	s.awaitPrinted("annotated", "", "annotate", "--overwrite", "networkpolicy", "all", "holdfast.dev/uncovered-networks=plain")
	s.awaitPrinted("WarningEnded", "", "events", "--for", "networkpolicy/all")
}
