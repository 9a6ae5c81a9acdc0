//go:build e2e

//scenario:covers charts/holdfast/templates/multus.yaml cmd/holdfast-multus/ cni/coordinator/
//scenario:takes 3m

package e2e

import (
	"context"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// freezerTimeout ends runc's error when the freezer of cgroup v1 is too slow on a busy node. The sandbox has its
// network by then, so the failure says nothing about Multus or Holdfast.
const freezerTimeout = "error setting cgroup config for procHooks process: unable to freeze"

// keepCoresBusy computes on every core until the returned function is called, or the scenario ends.
func (s *scenario) keepCoresBusy() (stop func()) {
	ctx, cancel := context.WithCancel(s.Context())
	var loops sync.WaitGroup
	for range runtime.NumCPU() {
		loops.Go(func() {
			for ctx.Err() == nil {
			}
		})
	}
	s.Cleanup(loops.Wait)
	return cancel
}

// Multus' own thin plugin gives up its read of the pod on such a node.
func TestFortyPodsStartAtOnceOnABusyNodeWithoutAFailedSandbox(t *testing.T) {
	s := begin(t, "burst")
	const size = 40
	pool := s.pool("p", "10.6.162.1-10.6.162.200")
	s.bare("first", template("first", pool, onNode(s.workers()[0])))
	s.ready("first", 1) // The pool is surveyed now.

	stop := s.keepCoresBusy()
	began := time.Now()
	s.deployment("web", size, template("web", pool, onNode(s.workers()[0])))
	s.distinct(s.ready("web", size))
	took := time.Since(began)
	stop()

	s.hadNoFailedSandbox()
	t.Logf("%d pods were ready after %.0f s", size, took.Seconds())
}

// hadNoFailedSandbox judges all pods but "first", which waits for the survey of its pool.
func (s *scenario) hadNoFailedSandbox() {
	s.Helper()
	failures, err := s.cluster.Kube.CoreV1().Events(s.namespace).List(s.ctx, metav1.ListOptions{FieldSelector: "reason=FailedCreatePodSandBox"})
	s.must(err)
	for _, e := range failures.Items {
		switch {
		case e.InvolvedObject.Name == "first":
		case strings.HasSuffix(e.Message, freezerTimeout):
			s.Logf("pod %s: %s", e.InvolvedObject.Name, e.Message)
		default:
			s.Errorf("pod %s: %s", e.InvolvedObject.Name, e.Message)
		}
	}
}
