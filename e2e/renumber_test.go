//go:build e2e

//scenario:covers internal/feature/renumber/ internal/feature/renumber/onnode/onnode.go internal/kube/identity/ internal/controller/gc/

package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
)

// plugin runs kubectl holdfast in the scenario's namespace, logs the command with its output, and returns the
// output.
func (s *scenario) plugin(args ...string) (string, error) {
	s.Helper()
	printed, err := s.cluster.Command(s.ctx, "kubectl-holdfast", append([]string{"--namespace", s.namespace}, args...)...).CombinedOutput()
	s.Logf("$ kubectl holdfast %s\n%s", strings.Join(args, " "), printed)
	return string(printed), err
}

func TestOnePodAndThenItsStatefulSetAreRenumberedWithoutAnOutage(t *testing.T) {
	s := begin(t, "renumber")
	old, next := s.pool("old", "10.6.155.1-10.6.155.9"), s.pool("new", "10.6.155.101-10.6.155.109")
	s.statefulSet("db", 2, template("db", old))
	first := s.ready("db", 2)
	wanted := addresses(first)["db-0"].String()

	s.reserve(wanted)
	if printed, err := s.plugin("release", wanted); err == nil || !strings.Contains(printed, "kubectl holdfast renumber") {
		t.Errorf("the refusal to release %s does not name the way out: %v", wanted, err)
	}
	_, err := s.plugin("renumber", "pod/db-0")
	s.must(err)
	s.deletePods(first[0])
	second := s.ready("db", 2, first[0])
	s.undisturbed(first[1:], second)
	if addresses(second)["db-0"].String() == wanted {
		t.Fatalf("db-0 still has %s", wanted)
	}
	s.counts(grace, old, 2)

	_, err = s.plugin("renumber", "statefulset/db", "--pool", next)
	s.must(err)
	s.annotate("db", next)
	third := s.ready("db", 2, second...)
	s.within("10.6.155.101", "10.6.155.109", third)
	s.must(s.kubectl("", "get", "events", "--field-selector", "reason=Renumbered"))
	s.counts(grace, old, 0)

	s.deletePods(third...)
	s.keeps(third, s.ready("db", 2, third...))
}

func TestPodsThatAreEvictedWhileTheirStatefulSetIsAwayKeepTheirAddresses(t *testing.T) {
	s := begin(t, "orphans")
	pool := s.pool("p", "10.6.155.201-10.6.155.203")
	s.statefulSet("db", 2, template("db", pool))
	before := s.ready("db", 2)
	s.must(s.kubectl("", "delete", "statefulset", "db", "--cascade=orphan"))
	s.must(s.kubectl("", "delete", "pod", "db-0", "db-1"))

	// The pool has one free address, so the second of these pods would take any address that is released.
	s.deployment("web", 2, template("web", pool))
	s.await(patience, "one pod of web is refused an address", func(ctx context.Context) error {
		pods, err := s.cluster.Pods(ctx, s.namespace, "app=web")
		for i := range pods {
			if n, err := s.failedSandboxes(ctx, &pods[i]); err != nil || n > 0 {
				return err
			}
		}
		return fmt.Errorf("none is yet (%v)", err)
	})
	s.must(s.kubectl("", "get", "spiderendpoints", "-o", "wide"))
	s.scale("deployment/web", 1)
	s.statefulSet("db", 2, template("db", pool))
	s.keeps(before, s.ready("db", 2, before...))
}
