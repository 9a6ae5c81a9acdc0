//go:build e2e

//scenario:covers internal/feature/netpolicy/
//scenario:takes 90s

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// admitting is a policy that lets the pods with role=client, and one host, reach port 80 of the pods of an app.
const admitting = `
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: %[1]s}
spec:
  podSelector: {matchLabels: {app: %[1]s}}
  ingress:
    - from: [{podSelector: {matchLabels: {role: client}}}, {ipBlock: {cidr: %s/32}}]
      ports: [{port: 80}]
`

// confining is a policy that lets the pods of an app reach only the pods of another.
const confining = `
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: %[1]s-egress}
spec:
  podSelector: {matchLabels: {app: %[1]s}}
  policyTypes: [Egress]
  egress: [{to: [{podSelector: {matchLabels: {app: %s}}}]}]
`

func (h *wiredHost) place(name string) place {
	return place{name, func(script string) (string, error) {
		printed, err := exec.CommandContext(h.s.ctx, "nsenter", "--net="+h.Path, "sh", "-c", script).CombinedOutput()
		return string(printed), err
	}}
}

// reaches waits until each place reaches all the hosts, or none of them.
func (s *scenario) reaches(want bool, places []place, hosts ...string) {
	s.Helper()
	const timedOut = 28 // This is curl's exit code. A policy drops packets, and refuses none.
	script := fmt.Sprintf(`for host in %s; do
  (curl --silent --globoff --noproxy '*' --output /dev/null --max-time %d "http://$host/" && code=0 || code=$?; [ $code = %d ] || echo "$host ends with $code") &
done; wait`, "'"+strings.Join(hosts, "' '")+"'", map[bool]int{true: 5, false: 1}[want], map[bool]int{true: 0, false: timedOut}[want])
	s.await(grace, fmt.Sprintf("%v are reached: %t", hosts, want), func(context.Context) error {
		results := make(chan error)
		for _, from := range places {
			go func() {
				printed, err := from.run(script)
				if err != nil || strings.TrimSpace(printed) != "" {
					err = fmt.Errorf("from %s: %s (%v)", from.name, printed, err)
				}
				results <- err
			}()
		}
		var failed error
		for range places {
			failed = errors.Join(failed, <-results)
		}
		return failed
	})
}

func TestPolicyGivesTheSameAnswerOnEveryWayAlsoAfterAMove(t *testing.T) {
	s := begin(t, "policies")
	pool, workers := s.pool("lan", "10.6.157.33-10.6.157.48"), s.workers()
	trusted, stranger := s.wiredHost("10.6.157.49").place("an admitted host"), s.wiredHost("10.6.157.50").place("another host")
	s.must(s.kubectl(fmt.Sprintf(admitting, "db", "10.6.157.49"), "apply", "-f", "-"))
	s.statefulSet("db", 1, template("db", pool, probed))
	for i, node := range workers[:2] {
		s.bare(fmt.Sprint("lan-", i), template("web", pool, onNode(node)))
		s.bare(fmt.Sprint("plain-", i), template("web", "", noAnnotations, onNode(node)))
	}
	db, web := s.ready("db", 1), s.ready("web", 4)
	var clients []place
	for i := range web {
		clients = append(clients, s.inside(web[i].Name, &web[i]))
	}
	service, nodePort := s.service("db", corev1.ServiceTypeNodePort, corev1.ServiceExternalTrafficPolicyCluster, map[string]string{"app": "db"})
	fromInside, fromOutside := []string{db[0].Status.PodIP, service}, []string{db[0].Status.PodIP}
	for _, node := range workers[:2] {
		fromOutside = append(fromOutside, fmt.Sprintf("%s:%d", s.underlayAddress(node), nodePort))
	}
	check := func() {
		s.reaches(true, []place{trusted}, fromOutside...)
		s.reaches(false, []place{stranger}, fromOutside...)
		s.must(s.kubectl("", "label", "pods", "--selector", "app=web", "role=client"))
		s.reaches(true, clients, fromInside...)
		s.must(s.kubectl("", "label", "pods", "--selector", "app=web", "role-"))
		s.reaches(false, clients, append(fromInside, fromOutside[1:]...)...)
	}
	check()

	s.cordon(db[0].Spec.NodeName)
	s.deletePods(db...)
	moved := s.ready("db", 1, db...)
	s.keeps(db, moved)
	check()

	for _, node := range workers[:2] {
		_, err := s.cluster.OnNode(s.ctx, node, "nft list ruleset >/dev/null; nft delete table inet holdfast-policies")
		s.must(err)
	}
	s.reaches(false, clients, fromInside...)

	s.must(s.kubectl("", "label", "pods", "--selector", "app=web", "role=client"))
	s.must(s.kubectl(fmt.Sprintf(confining, "web", "db"), "apply", "-f", "-"))
	s.reaches(false, clients[:2], web[2].Status.PodIP, web[3].Status.PodIP, s.underlayAddress(workers[0]), "10.6.157.49")
	s.reaches(true, clients, fromInside...)
	s.must(s.kubectl("", "delete", "networkpolicies", "--all"))
	s.reaches(true, []place{stranger}, fromOutside...)
}

func TestPolicyHoldsForNet1InBothFamiliesUnlessItExemptsTheNetwork(t *testing.T) {
	s := begin(t, "policies-net1")
	lan := s.lan()
	four, six := s.pool("four", "10.6.157.65-10.6.157.80"), s.poolIn("six", "fd00:157:6::/64", "", "fd00:157:6::1-fd00:157:6::8")
	onNet1 := attached([]string{lan}, forInterface{Interface: "net1", IPv4: []string{four}, IPv6: []string{six}})
	hosts := []place{s.wiredHost("10.6.157.81").place("an admitted host"), s.wiredHost("10.6.157.82").place("another host")}
	s.bare("db", template("db", "", defaultNetwork, onNet1, probed))
	s.bare("web", template("web", "", defaultNetwork, onNet1))
	db, web := s.ready("db", 1)[0], s.ready("web", 1)[0]
	client, has := []place{s.inside("web", &web)}, s.interfaces(&db)
	addrs := []string{has["net1 IPv4"].Addr().String(), netip.AddrPortFrom(has["net1 IPv6"].Addr(), 80).String()}
	s.reaches(true, client, addrs...)

	s.must(s.kubectl(fmt.Sprintf(admitting, "db", "10.6.157.81"), "apply", "-f", "-"))
	s.reaches(false, client, addrs...)
	s.reaches(true, hosts[:1], addrs[0])
	s.reaches(false, hosts[1:], addrs[0])
	s.reaches(true, client, db.Status.PodIP) // The cluster's own plugin judges eth0, and this cluster's judges nothing.
	s.must(s.kubectl("", "label", "pod", "web", "role=client"))
	s.reaches(true, client, addrs...)

	s.must(s.kubectl("", "annotate", "networkpolicy", "db", "holdfast.dev/uncovered-networks=lan"))
	s.reaches(true, hosts, addrs[0])
}
