//go:build e2e

//scenario:covers internal/controller/poolstatus/ agent/internal/endpoints/

package e2e

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// maxStatusDelay is far more than a pool's status trails its pods, because the nodes share a busy processor.
const maxStatusDelay = 2 * time.Second

func TestPoolStatusKeepsUpWithPodsThatStartAndGoOneAtATime(t *testing.T) {
	s := begin(t, "poolstatus")
	pool := s.pool("p", "10.6.161.1-10.6.161.100")
	pods, err := s.cluster.Kube.CoreV1().Pods(s.namespace).Watch(s.ctx, metav1.ListOptions{})
	s.must(err)
	defer pods.Stop()
	pools, err := s.cluster.CRDs.IPPools().Watch(s.ctx, metav1.ListOptions{FieldSelector: "metadata.name=" + pool})
	s.must(err)
	defer pools.Stop()

	var afterStart, afterEnd []time.Duration
	for i := range 20 {
		pod := s.bare(fmt.Sprint("one-", i), template("one", pool))
		afterStart = append(afterStart, s.statusDelay(pods, pools, pod, true))
		s.deletePods(*pod)
		afterEnd = append(afterEnd, s.statusDelay(pods, pools, pod, false))
	}
	s.judgeStatusDelays("a pod's status has its IP", afterStart)
	s.judgeStatusDelays("a pod is gone", afterEnd)
}

// statusDelay reads both watches until the pod has an IP and the pool lists the pod, or, if starts is false,
// until the pod is gone and the pool no longer lists it. It returns how much later the pool has changed than
// the pod. The result is negative if the pool was first.
func (s *scenario) statusDelay(pods, pools watch.Interface, pod *corev1.Pod, starts bool) time.Duration {
	s.Helper()
	var podChanged, poolChanged time.Time
	timeout := time.After(patience)
	for podChanged.IsZero() || poolChanged.IsZero() {
		var event watch.Event
		select {
		case event = <-pods.ResultChan():
		case event = <-pools.ResultChan():
		case <-timeout:
			s.Fatalf("pod %s has changed: %t, its pool's status: %t", pod.Name, !podChanged.IsZero(), !poolChanged.IsZero())
		}
		switch object := event.Object.(type) {
		case *corev1.Pod:
			changed := event.Type == watch.Deleted
			if starts {
				changed = object.Status.PodIP != ""
			}
			if changed && object.UID == pod.UID && podChanged.IsZero() {
				podChanged = time.Now()
			}
		case *v2beta1.SpiderIPPool:
			allocations, err := v2beta1.DecodeAllocations(object.Status.AllocatedIPs)
			s.must(err)
			if listsPod(allocations, pod) == starts && poolChanged.IsZero() {
				poolChanged = time.Now()
			}
		default:
			s.Fatalf("a watch has ended: %+v", event)
		}
	}
	return poolChanged.Sub(podChanged).Round(time.Millisecond)
}

func listsPod(allocations map[netip.Addr]v2beta1.Allocation, pod *corev1.Pod) bool {
	for _, a := range allocations {
		if a.PodUID == string(pod.UID) {
			return true
		}
	}
	return false
}

// judgeStatusDelays logs the median and the greatest delay, and fails the scenario at [maxStatusDelay].
func (s *scenario) judgeStatusDelays(after string, delays []time.Duration) {
	s.Helper()
	slices.Sort(delays)
	median, greatest := (delays[(len(delays)-1)/2]+delays[len(delays)/2])/2, delays[len(delays)-1]
	s.Logf("delay of status.allocatedIPs after %s, of %d pods: median %s, greatest %s (negative: the pool was first)", after, len(delays), median, greatest)
	if greatest >= maxStatusDelay {
		s.Errorf("status.allocatedIPs has changed %s after %s, want less than %s", greatest, after, maxStatusDelay)
	}
}
