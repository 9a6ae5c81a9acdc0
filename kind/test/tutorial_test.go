package kind

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The demo's cluster stays. The second pass has the annotation for net1, and the least rights.
func TestManualsTutorialWorksFromACheckout(t *testing.T) {
	r := newReader(t, tutorial)
	var err error
	r.dir, err = filepath.Abs("../..")
	r.must(err)
	r.env = append(os.Environ(), "MAKEFLAGS=", "KUBECONFIG=")
	printed := strings.Fields(r.run("unset -f make\n" + r.next(tutorial, "On the demo's cluster", "") + "\necho KUBECONFIG=$KUBECONFIG PATH=$PATH"))
	r.env = append(r.env, printed[len(printed)-2:]...)
	if ifname := r.followsTutorial(); ifname != "eth0" {
		t.Errorf("the LAN is on %s, where a firewall does not see the pod's address", ifname)
	}

	page, err := os.ReadFile(filepath.Join(r.dir, tutorial))
	r.must(err)
	choice := regexp.MustCompile("\\| Annotation \\| `(.*)` \\| `(.*)` \\|").FindStringSubmatch(string(page))
	if choice == nil {
		t.Fatal("the tutorial lacks the two annotations")
	}
	r.read(tutorial, strings.ReplaceAll(string(page), choice[1], choice[2]))
	t.Cleanup(func() { r.run("helm rollback holdfast --namespace kube-system --wait") })
	r.run("helm upgrade holdfast charts/holdfast --namespace kube-system --reset-then-reuse-values -f charts/holdfast/least-rights.yaml --wait")
	if ifname := r.followsTutorial(); ifname != "net1" {
		t.Errorf("with %s, the LAN is on %s", choice[2], ifname)
	}
}

// followsTutorial types all that follows the installation, and returns the pod's interface on the LAN.
func (r *reader) followsTutorial() string {
	r.Helper()
	types := func(heading string) string {
		r.Helper()
		printed := r.types(tutorial, heading)
		r.Log(printed)
		return printed
	}
	// addressOfFirstPod returns the address of shop-0 on the LAN, its interface and its node.
	addressOfFirstPod := func(table string) []string {
		r.Helper()
		row := regexp.MustCompile(`(?m)^(10\.6\.175\.5) +shop +assigned +default/shop-0 +(\S+) +(\S+)`).FindStringSubmatch(table)
		if row == nil {
			r.Fatal("shop-0 lacks the address that it has asked for")
		}
		return row[1:]
	}
	types("2. See that it runs")
	types("3. Describe a network, and try it")
	before := addressOfFirstPod(types("5. Start a StatefulSet"))
	after := addressOfFirstPod(types("6. Drain a node"))
	if !slices.Equal(before[:2], after[:2]) || before[2] == after[2] {
		r.Errorf("shop-0 had %v and has %v, want the same address on another node", before, after)
	}
	r.run("kubectl exec shop-1 -- curl -sS --retry 3 --max-time 5 " + after[0] + " | grep nginx")
	billing := regexp.MustCompile(`(?m)^10\.6\.175\.10 +shop +assigned +default/billing-`)
	if !billing.MatchString(types("7. Give a Deployment one fixed address")) {
		r.Error("the Deployment's second pod lacks its address")
	}
	r.run("kubectl holdfast check")
	types("8. Clean up")
	return after[1]
}
