//go:build e2e

//scenario:covers agent/journal/ agent/disk.go lease/lessee/journal.go lease/lessee/yield.go
//scenario:takes 2m

package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/e2e/cluster"
)

func TestNodeWithAFullOrReadOnlyDiskLetsItsPodsGo(t *testing.T) {
	s := begin(t, "disk")
	s.watchAddresses()
	sick, sound := s.workers()[0], s.workers()[1]
	run := func(script string) {
		s.Helper()
		_, err := s.cluster.OnNode(s.ctx, sick, script)
		s.must(err)
	}
	withoutAgent := func(script string) {
		s.Helper()
		s.must(s.cluster.StopAgent(s.ctx, sick))
		defer func() { s.must(s.cluster.StartAgent(s.ctx, sick)) }()
		run(script)
	}
	withoutAgent(cluster.MountSmallJournalDisk)
	s.Cleanup(func() {
		withoutAgent(cluster.UnmountSmallJournalDisk)
		s.must(s.cluster.AwaitAgents(s.ctx))
	})
	pool := s.pool("p", "10.6.173.1-10.6.173.3")
	s.cordon(sound)
	s.statefulSet("db", 1, template("db", pool))
	s.deployment("web", 2, template("web", pool))
	db, web := s.ready("db", 1), s.ready("web", 2)
	s.uncordon(sound)
	s.cordon(sick)
	moves := func(app string, replicas int, pod corev1.Pod) []corev1.Pod {
		s.Helper()
		began := time.Now()
		s.deletePods(pod)
		next := s.ready(app, replicas, pod)
		s.Logf("%s has ended, and its successor is ready after %.1f s", pod.Name, time.Since(began).Seconds())
		return next
	}

	run("cat /dev/zero >" + cluster.JournalDiskFiller + " || true")
	s.statusSays(sick+" has no ready agent: the journal cannot be written", "no space left on device")
	late := s.bare("late", template("late", s.pool("other", "10.6.173.17"), func(t *corev1.PodTemplateSpec) { t.Spec.NodeName = sick }))
	s.keeps(db, moves("db", 1, db[0]))
	moves("web", 2, web[0])
	s.complains(late, "the journal cannot be written", "no space left on device")
	s.logsDiskOnce(sick)
	run("rm " + cluster.JournalDiskFiller)
	s.statusSays()
	s.ready("late", 1)

	// Linux makes no file system read-only on request while the agent has its journal open.
	withoutAgent("mount -o remount,ro " + cluster.JournalDisk)
	s.statusSays(sick+" has no ready agent: the journal cannot be written", "read-only file system")
	moves("web", 2, web[1])
	s.logsDiskOnce(sick)
	run("mount -o remount,rw " + cluster.JournalDisk)
	s.statusSays()
}

// statusSays waits until `kubectl holdfast status` fails with all of the texts or, without any, succeeds.
func (s *scenario) statusSays(texts ...string) {
	s.Helper()
	began := time.Now()
	s.await(patience, fmt.Sprintf("status says %q", texts), func(ctx context.Context) error {
		printed, err := s.cluster.Command(ctx, "kubectl-holdfast", "status").CombinedOutput()
		if len(texts) == 0 && err == nil {
			return nil
		}
		out := strings.Join(strings.Fields(fmt.Sprintf("%s %v", printed, err)), " ")
		if len(texts) == 0 || slices.ContainsFunc(append(texts, "exit status 1"), func(text string) bool { return !strings.Contains(out, text) }) {
			return fmt.Errorf("it says %s", out)
		}
		return nil
	})
	s.Logf("status says %q after %.1f s", texts, time.Since(began).Seconds())
}

// logsDiskOnce fails unless a node's agent has one line about its disk. Each refused request has a line of its own.
func (s *scenario) logsDiskOnce(node string) {
	s.Helper()
	agents, err := s.cluster.Agents(s.ctx)
	s.must(err)
	agent := agents[slices.IndexFunc(agents, func(p corev1.Pod) bool { return p.Spec.NodeName == node })]
	log, err := s.cluster.Kubectl(s.ctx, "", "--namespace", cluster.Namespace, "logs", agent.Name, "--container", "agent")
	s.must(err)
	lines := slices.DeleteFunc(slices.Collect(strings.Lines(log)), func(line string) bool {
		return !strings.Contains(line, "the journal cannot be written") || strings.Contains(line, `"verb":"add"`)
	})
	if len(lines) != 1 {
		s.Errorf("the agent has logged %d lines about its disk:\n%s", len(lines), strings.Join(lines, ""))
	}
}
