//go:build e2e

//scenario:covers lease/lessee/superseded.go agent/superseded.go cni/coordinator/withdraw.go
//scenario:takes 70s

package e2e

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/e2e/cluster"
)

// maxTwoHolders is how long two sandboxes may answer for an address.
const maxTwoHolders = 2 * time.Second

// slowToEnd makes a pod use up a grace period, which a later forced deletion does not shorten.
func slowToEnd(t *corev1.PodTemplateSpec) {
	t.Spec.TerminationGracePeriodSeconds = new(int64(25))
	t.Spec.Containers[0].Lifecycle = &corev1.Lifecycle{PreStop: &corev1.LifecycleHandler{Exec: &corev1.ExecAction{Command: []string{"sleep", "60"}}}}
}

// forcedDatabase creates a StatefulSet of one pod on a node, and returns the pod.
func (s *scenario) forcedDatabase(node, pool string, options ...option) corev1.Pod {
	s.Helper()
	s.statefulSetWith("db", appsv1.StatefulSetSpec{
		Replicas: new(int32(1)), Template: template("db", pool, append(options, slowToEnd, onNode(node))...),
		UpdateStrategy: appsv1.StatefulSetUpdateStrategy{Type: appsv1.OnDeleteStatefulSetStrategyType},
	})
	return s.ready("db", 1)[0]
}

// forceTo deletes db-0, and forces that once it is Terminating. The next pod goes to the node.
func (s *scenario) forceTo(node string) {
	s.Helper()
	s.must(s.kubectl("", "patch", "statefulset", "db", "--patch", fmt.Sprintf(`{"spec": {"template": {"spec": {"nodeSelector": {%q: %q}}}}}`, corev1.LabelHostname, node)))
	s.must(s.kubectl("", "delete", "pod", "db-0", "--wait=false"))
	<-time.After(time.Second) // No object shows that the kubelet has begun the grace period.
	s.must(s.kubectl("", "delete", "pod", "db-0", "--force", "--grace-period=0"))
}

// reachedFromNodes fails the scenario unless each node reaches a pod's web server.
func (s *scenario) reachedFromNodes(pod *corev1.Pod, nodes []string) {
	s.Helper()
	for _, node := range nodes {
		s.await(5*time.Second, node+" reaches "+pod.Status.PodIP, func(ctx context.Context) error {
			_, err := s.cluster.OnNode(ctx, node, "curl -sS --fail --max-time 1 -o /dev/null http://"+pod.Status.PodIP)
			return err
		})
	}
}

func TestSuccessorOfAPodDeletedByForceIsTheOnlyHolder(t *testing.T) {
	s := begin(t, "forced-lan")
	s.grace = patience // The old sandboxes outlive their pods.
	client, workers := s.wiredHost("10.6.183.201"), s.workers()
	pod := s.forcedDatabase(workers[0], s.pool("p", "10.6.183.1-10.6.183.9"))
	addr := cluster.Address(&pod)
	for _, c := range []struct {
		what, to, without string
	}{
		{"on the same node", workers[0], ""},
		{"on another node", workers[1], ""},
		{"from a node without a kubelet", workers[0], workers[1]},
	} {
		client.believes(addr, s.macOf(&pod), grace)
		if c.without != "" {
			_, err := s.cluster.OnNode(s.ctx, c.without, "systemctl stop kubelet")
			s.must(err)
			s.Cleanup(func() { s.must(s.cluster.StartKubelets(s.ctx)) })
		}
		stop := client.countHolders(addr)
		s.forceTo(c.to)
		next := s.ready("db", 1, pod)
		s.keeps([]corev1.Pod{pod}, next)
		pod = next[0]
		<-time.After(maxTwoHolders + time.Second) // A second holder would show in this time.
		doubled := stop()
		if s.Logf("%s: two holders for %.1f s", c.what, doubled.Seconds()); doubled > maxTwoHolders {
			t.Errorf("%s, two holders answered for %s", c.what, doubled)
		}
		client.believes(addr, s.macOf(&pod), time.Second)
		s.reachedFromNodes(&pod, workers)
	}
}

func TestSuccessorWaitsWhileAPodAnswersWhoseNodeCannotBeTold(t *testing.T) {
	s := begin(t, "forced-cut")
	s.grace = patience
	client, workers := s.wiredHost("10.6.183.202"), s.workers()
	pod := s.forcedDatabase(workers[0], s.pool("p", "10.6.183.11-10.6.183.19"))
	addr, mac := cluster.Address(&pod), s.macOf(&pod)
	cut := func(action string) error {
		_, err := s.cluster.OnNode(s.ctx, workers[0], "iptables "+action+" OUTPUT -p tcp --dport 6443 -j DROP")
		return err
	}
	s.must(cut("-I"))
	s.Cleanup(func() { _ = cut("-D") }) // It fails if the scenario has removed the rule.
	stop := client.countHolders(addr)
	s.forceTo(workers[1])
	var waiting []corev1.Pod
	s.await(grace, "the successor exists", func(ctx context.Context) (err error) {
		if waiting, err = s.cluster.Pods(ctx, s.namespace, "app=db"); err == nil && len(waiting) == 0 {
			err = errors.New("there is no pod")
		}
		return err
	})
	s.complains(&waiting[0], addr.String()+" is used by another host, with MAC address "+mac)
	client.believes(addr, mac, time.Second)

	s.must(cut("-D"))
	next := s.ready("db", 1, pod)
	s.keeps([]corev1.Pod{pod}, next)
	doubled := stop()
	if s.Logf("two holders for %.1f s", doubled.Seconds()); doubled > maxTwoHolders {
		t.Errorf("two holders answered for %s", doubled)
	}
	client.believes(addr, s.macOf(&next[0]), time.Second)
}

// The main plugin leaves the node's route to the old sandbox in place.
func TestSuccessorInTheRoutedNetworkIsReachedAfterAForcedDeletion(t *testing.T) {
	s := begin(t, "forced-routed")
	s.grace = patience
	workers := s.workers()
	pod := s.forcedDatabase(workers[0], "", noAnnotations)
	for _, node := range workers {
		s.forceTo(node)
		next := s.ready("db", 1, pod)
		s.keeps([]corev1.Pod{pod}, next)
		pod = next[0]
		s.reachedFromNodes(&pod, workers)
	}
}
