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
	first, second, lan := s.pool("eth0", "10.6.157.1-10.6.157.8"), s.pool("net1", "10.6.157.17-10.6.157.24"), s.lan()
	s.must(s.kubectl(fmt.Sprintf(denyIngress, "all", "{}"), "apply", "-f", "-"))
	s.statefulSet("db", 2, template("db", "", attached([]string{lan},
		forInterface{Interface: "eth0", IPv4: []string{first}}, forInterface{Interface: "net1", IPv4: []string{second}})))
	s.ready("db", 2)
	net1 := "the policy does not cover net1 (network " + lan + ") of pods db-0, db-1"
	s.awaitPrinted(net1, "", "events", "--for", "networkpolicy/all")

	db := fmt.Sprintf(denyIngress, "db", "{matchLabels: {app: db}}")
	s.awaitPrinted("Warning: "+net1, db, "apply", "--dry-run=server", "-f", "-")
	s.must(s.kubectl(db, "apply", "-f", "-"))
	s.awaitPrinted("eth0 (network kube-system/macvlan-ens192) of pods db-0, db-1", "", "events", "--for", "networkpolicy/db")

	s.awaitPrinted("annotated", "", "annotate", "--overwrite", "networkpolicy", "db", "holdfast.dev/uncovered-networks=kube-system/macvlan-ens192,"+lan)
	s.awaitPrinted("WarningEnded", "", "events", "--for", "networkpolicy/db")
}
