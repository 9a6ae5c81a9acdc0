//go:build e2e

//scenario:covers internal/feature/rails/dranet/ e2e/dranet/
//scenario:takes 10m

package e2e

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/e2e/checker"
	"github.com/holdfast-ipam/holdfast/e2e/cluster"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// DRANET publishes at most 128 devices of a node, so the pods take turns. Each reports when it ran, and the
// addresses that its kernel had.
const cardJob = `
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: cards}
spec: {selectors: [{cel: {expression: 'device.driver == "dra.net"'}}]}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: cards}
spec:
  spec:
    devices:
      requests: [{name: nic, exactly: {deviceClassName: cards, count: 8}}]
      config: [{opaque: {driver: dra.net, parameters: {profile: %s}}}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: cards}
spec:
  completions: 200
  parallelism: 16
  backoffLimit: 200
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      resourceClaims: [{name: cards, resourceClaimTemplateName: cards}]
      containers:
        - name: worker
          image: nginx
          imagePullPolicy: IfNotPresent
          command: [sh, -c, 'echo $(date +%%s%%N; sleep 3; date +%%s%%N; ip -4 -o address | grep rail | grep -o "inet [0-9.]*" | cut -c6-) >/dev/termination-log']
`

// makeCards gives a node the links that it lacks of 96. A card returns to its node when a pod ends while DRANET is
// down, and a veth link is destroyed.
const makeCards = `for i in $(seq 96); do [[ -e /sys/class/net/leaf$i ]] || ip link add "leaf$i" type veth peer "rail_$i" || true; done`

func TestCardsHaveOneAddressEachWhileProgramsAreKilled(t *testing.T) {
	installed(t, "--set", "dranet.enabled=true")
	s := begin(t, "cards")
	pool := s.poolWith("p", v2beta1.IPPoolSpec{Subnet: "10.150.0.0/16", PerNode: &v2beta1.PerNode{PrefixLength: 24}})
	s.installDRANET("unix://" + dranetSocket)
	s.timeAnswers(pool)
	got := s.runCardJob(pool, "holdfast-agent", func(ctx context.Context) (held int, err error) {
		for _, node := range checker.Gather(ctx, s.cluster).Hosts {
			if node.Journal == nil {
				return 0, fmt.Errorf("the agent of %s does not answer", node.Name)
			}
			for _, e := range node.Journal {
				if e.State != lessee.Cooling && e.Namespace == s.namespace && e.Owner.Interface != "eth0" {
					held++
				}
			}
		}
		return held, nil
	})
	if got.twice > 0 || got.lost > 0 || got.cards < 1400 {
		t.Error("want no address twice or lost, and cards in nearly all pods")
	}
}

type cardCounts struct{ pods, cards, twice, lost int }

// runCardJob runs 200 pods with 8 cards each, and kills a program after every 20. held counts the addresses
// that the provider has not released.
func (s *scenario) runCardJob(profile, provider string, held func(context.Context) (int, error)) cardCounts {
	nodes, began := s.workers(), time.Now()
	on := func(node, script string) {
		_, err := s.cluster.OnNode(s.ctx, node, script)
		s.must(err)
	}
	for _, node := range nodes {
		on(node, makeCards)
		s.Cleanup(func() { on(node, `for i in $(seq 96); do ip link del "leaf$i" || true; done`) })
	}
	s.must(s.kubectl(fmt.Sprintf(cardJob, profile), "apply", "-f", "-"))
	for i, program := range []string{provider, "dranet", "kubelet", provider, "dranet", "kubelet", provider, "kube-apiserver"} {
		s.awaitFinished(20 * (i + 1))
		node := nodes[i%2]
		if program == "kube-apiserver" {
			node = strings.TrimSuffix(nodes[0], "worker") + "control-plane"
		}
		on(node, `kill -9 $(grep -lx `+program+` /proc/[0-9]*/comm 2>/dev/null | cut -d/ -f3)`)
		s.Logf("%.0f s: %s is killed on %s", time.Since(began).Seconds(), program, node)
		on(nodes[0], makeCards)
		on(nodes[1], makeCards)
	}
	s.awaitFinished(200)
	got, took, ended := s.countCards(), time.Since(began), time.Now()
	err := cluster.Await(s.ctx, 5*time.Minute, func(ctx context.Context) error {
		n, err := held(ctx)
		if err != nil {
			return err
		}
		if got.lost = n; n > 0 {
			return fmt.Errorf("%d addresses are not released", n)
		}
		return nil
	})
	if got.lost == 0 {
		s.must(err)
	}
	s.Logf("%s: %d pods with %d cards in %.0f s, %d addresses given twice, %d lost %.0f s after the last pod",
		provider, got.pods, got.cards, took.Seconds(), got.twice, got.lost, time.Since(ended).Seconds())
	return got
}

func (s *scenario) awaitFinished(pods int) {
	s.await(6*time.Minute, fmt.Sprintf("%d pods have finished", pods), func(ctx context.Context) error {
		job, err := s.cluster.Kube.BatchV1().Jobs(s.namespace).Get(ctx, "cards", metav1.GetOptions{})
		if err == nil && int(job.Status.Succeeded) < pods {
			err = fmt.Errorf("%d have", job.Status.Succeeded)
		}
		return err
	})
}

// countCards compares the reports of the pods. All nodes have one clock.
func (s *scenario) countCards() (c cardCounts) {
	pods, err := s.cluster.Pods(s.ctx, s.namespace, "job-name=cards")
	s.must(err)
	type span struct{ from, to int64 }
	uses := map[string][]span{}
	for _, pod := range pods {
		if len(pod.Status.ContainerStatuses) == 0 || pod.Status.ContainerStatuses[0].State.Terminated == nil || pod.Status.Phase != "Succeeded" {
			continue
		}
		report := strings.Fields(pod.Status.ContainerStatuses[0].State.Terminated.Message)
		from, _ := strconv.ParseInt(report[0], 10, 64)
		to, err := strconv.ParseInt(report[1], 10, 64)
		s.must(err)
		c.pods++
		for _, addr := range report[2:] {
			for _, other := range uses[addr] {
				if from < other.to && other.from < to {
					c.twice++
				}
			}
			uses[addr] = append(uses[addr], span{from, to})
			c.cards++
		}
	}
	return c
}
