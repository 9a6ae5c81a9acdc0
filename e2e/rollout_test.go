//go:build e2e

//scenario:covers charts/ internal/install/
//scenario:takes 16m

package e2e

import (
	"fmt"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/e2e/cluster"
)

// loadHangingImage copies the image of a DaemonSet's first container with the tag hang, and with a program that never
// answers at the given paths.
func (s *scenario) loadHangingImage(daemonSet string, paths ...string) {
	s.Helper()
	const script = `
set -euo pipefail
image=$(kubectl --namespace kube-system get daemonset "$2" --output 'jsonpath={.spec.template.spec.containers[0].image}')
CGO_ENABLED=0 go build -o "$1/hang" ./e2e/testdata/hang
{ echo "FROM $image"; printf 'COPY hang %s\n' "${@:3}"; } >"$1/Dockerfile"
DOCKER_BUILDKIT=0 docker build --tag "${image%:*}:hang" "$1"
kind/load "${image%:*}:hang"
docker rmi "${image%:*}:hang"`
	if printed, err := s.cluster.Command(s.ctx, "bash", append([]string{"-c", script, "bash", s.TempDir(), daemonSet}, paths...)...).CombinedOutput(); err != nil {
		s.Fatalf("%v: %s", err, printed)
	}
}

func (s *scenario) podsOf(component string) []corev1.Pod {
	s.Helper()
	pods, err := s.cluster.Pods(s.ctx, cluster.Namespace, "app.kubernetes.io/name=holdfast,app.kubernetes.io/component="+component)
	s.must(err)
	return pods
}

// nodesWithNewPods returns the nodes on which a component has a pod that is not among the old ones.
func (s *scenario) nodesWithNewPods(component string, old []corev1.Pod) (nodes []string) {
	s.Helper()
	for _, pod := range s.podsOf(component) {
		if !slices.ContainsFunc(old, func(o corev1.Pod) bool { return o.UID == pod.UID }) {
			nodes = append(nodes, pod.Spec.NodeName)
		}
	}
	return nodes
}

func TestBadReleaseStopsAtTheFirstNodeAndARollbackHealsIt(t *testing.T) {
	for i, bad := range []struct {
		name, kind, component, imageOf, value, path, warning string
		// stopsPods is set if the node that has got the release starts no pods.
		stopsPods bool
	}{
		{"thin Multus", thin, "multus", "holdfast", "image.tag", "/usr/local/bin/holdfast-multus", "the plugin fails a trial ADD: no answer", false},
		{"agent", thin, "agent", "holdfast", "image.tag", "/usr/local/bin/holdfast-agent", "5710/healthz", true},
		{"thick Multus", thick, "multus", "holdfast-multus", "multus.image.tag", "/usr/src/multus-cni/bin/multus-daemon", "the container daemon does not listen", true},
	} {
		t.Run(bad.name, func(t *testing.T) {
			installed(t, "--set", bad.kind)
			s := begin(t, fmt.Sprint("bad-", i))
			pool := s.pool("p", "10.6.24.1-10.6.24.60")
			s.statefulSet("db", 3, template("db", pool, spread))
			running := s.ready("db", 3)
			s.loadHangingImage(bad.imageOf, bad.path)
			old := s.podsOf(bad.component)

			_, err := s.cluster.Helm(s.ctx, "upgrade", cluster.Release, "charts/holdfast", "--namespace", cluster.Namespace, "--reset-then-reuse-values",
				"--set", usualShare+","+bad.value+"=hang", "--timeout=75s")
			if err == nil {
				t.Error("the upgrade succeeds")
			}
			s.awaitWarning(cluster.Namespace, bad.warning)
			affected := s.nodesWithNewPods(bad.component, old)
			if len(affected) != 1 {
				t.Fatalf("the release has reached %q, want one node", affected)
			}
			started := 0
			for _, pod := range old {
				if node := pod.Spec.NodeName; node != affected[0] || !bad.stopsPods {
					s.bare("on-"+node, template("meanwhile", pool, onNode(node)))
					started++
				}
			}
			s.ready("meanwhile", started)

			s.helm("rollback", cluster.Release, "--wait")
			s.bare("healed", template("healed", pool, onNode(affected[0])))
			s.ready("healed", 1)
			s.undisturbed(running, s.ready("db", 3))
			if replaced := s.nodesWithNewPods(bad.component, old); len(replaced) > 1 {
				t.Errorf("the rollback has replaced the pods on %q", replaced)
			}
		})
	}
}

func TestPilotWithOnDeleteUpgradesOnlyTheChosenNode(t *testing.T) {
	s := begin(t, "pilot")
	t.Cleanup(func() { upgrade(t) })
	agents, multuses, pilot := s.podsOf("agent"), s.podsOf("multus"), s.workers()[0]
	s.helm("upgrade", cluster.Release, "charts/holdfast", "--reset-then-reuse-values", "--wait",
		"--set", "spiderpoolAgent.updateStrategy.type=OnDelete,spiderpoolAgent.podAnnotations.e2e=pilot,multus.multusCNI.log.logLevel=verbose")
	s.must(s.kubectl("", "--namespace", cluster.Namespace, "delete", "pods", "--field-selector", "spec.nodeName="+pilot,
		"--selector", "app.kubernetes.io/name=holdfast,app.kubernetes.io/component in (agent,multus)"))
	s.bare("web", template("web", s.pool("p", "10.6.25.1-10.6.25.4"), onNode(pilot)))
	s.ready("web", 1)
	for component, old := range map[string][]corev1.Pod{"agent": agents, "multus": multuses} {
		if nodes := s.nodesWithNewPods(component, old); !slices.Equal(nodes, []string{pilot}) {
			t.Errorf("%q have a new %s, want only %s", nodes, component, pilot)
		}
	}
}

func TestUpgradeGoesOnBesideANodeWhoseRuntimeIsDown(t *testing.T) {
	s := begin(t, "not-ready")
	down := s.workers()[1]
	runtime := func(command, readiness string) {
		t.Helper()
		_, err := s.cluster.OnNode(s.ctx, down, "systemctl "+command+" containerd")
		s.must(err)
		s.must(s.kubectl("", "wait", "node/"+down, "--for=condition=Ready="+readiness, "--timeout=2m"))
	}
	t.Cleanup(func() { upgrade(t) })
	defer runtime("start", "True")
	runtime("stop", "False")
	agents := s.podsOf("agent")
	s.helm("upgrade", cluster.Release, "charts/holdfast", "--reset-then-reuse-values", "--timeout=3m", "--set", usualShare+",spiderpoolAgent.podAnnotations.e2e=not-ready")
	if nodes := s.nodesWithNewPods("agent", agents); len(nodes) != len(agents)-1 || slices.Contains(nodes, down) {
		t.Errorf("%q have a new agent, want all but %s", nodes, down)
	}
}
