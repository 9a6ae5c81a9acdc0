//go:build e2e

package neighbours

import (
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/e2e/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/compat"
)

// imageValues are the only values that differ from the chart's defaults.
const imageValues = "image.repository=holdfast,image.tag=dev,multus.image.repository=holdfast-multus,multus.image.tag=v4.3.0"

// helm runs a version of Helm for the release, and waits for its objects.
func (s *site) helm(version, command string, args ...string) {
	s.Helper()
	s.Log("Helm", version, command)
	s.run(s.prepare("helm", version), append([]string{command, cluster.Release, "--namespace", cluster.Namespace, "--wait", "--timeout=10m"}, args...)...)
}

// upgrade is the manual's command.
func (s *site) upgrade(version string, args ...string) {
	s.Helper()
	s.helm(version, "upgrade", append([]string{"charts/holdfast", "--reset-then-reuse-values"}, args...)...)
}

func (s *site) install(version string) {
	s.helm(version, "install", "charts/holdfast", "--set", imageValues)
	s.awaitCoordinator()
}

func (s *site) awaitCoordinator() {
	s.Helper()
	s.awaitOutput(time.Minute, "^Synced$", "get", "spidercoordinators", "--output=jsonpath={.items[*].status.phase}")
}

func (s *site) installPreviousRelease(version string) {
	release, tree := compat.Last(), s.TempDir()
	s.must(s.cluster.LoadRelease(s.ctx, release, tree))
	s.helm(version, "install", tree+"/charts/holdfast", "--set", imageValues+",image.tag="+release)
	s.awaitCoordinator()
}

// upgradePatchedRelease changes the chart's SpiderCoordinator by hand. The pods that it starts stay, so that the
// next steps show that the new release repairs the networks of running pods.
func (s *site) upgradePatchedRelease(version string) {
	pods := s.startEveryKind()
	s.kubectl("patch", "spidercoordinator", "default", "--type=merge", "--patch", `{"spec":{"hijackCIDR":["169.254.0.0/16","10.77.0.0/16"]}}`)
	for _, values := range []string{"image.tag=dev", "spiderpoolAgent.podAnnotations.upgrade=second"} {
		s.upgrade(version, "--set", values)
		s.awaitOutput(time.Second, `10\.77\.0\.0/16`, "get", "spidercoordinator", "default", "--output=jsonpath={.spec.hijackCIDR}")
	}
	s.checkUndisturbed(pods)
}

func (s *site) upgradeAndRollBack(version string) {
	pods := s.startEveryKind()
	s.upgrade(version, "--set", "spiderpoolAgent.podAnnotations.upgrade=first")
	s.helm(version, "rollback")
	s.must(s.cluster.AwaitAgents(s.ctx))
	s.checkUndisturbed(pods)
	s.restartKeepsAddresses("app in (eth0-on-lan, net1-on-lan)", 2)
	s.checkRecords()
}

// checkUndisturbed checks that the pods of startEveryKind are still the same, with the same addresses.
func (s *site) checkUndisturbed(before []corev1.Pod) {
	s.Helper()
	describe := func(pod corev1.Pod) string { return fmt.Sprint(pod.UID, s.addresses(pod)) }
	for i, pod := range s.awaitPods("group=reach", len(before)) {
		if was, is := describe(before[i]), describe(pod); was != is {
			s.Errorf("%s was %s, and is %s", pod.Name, was, is)
		}
	}
}

// uninstall is the manual's procedure.
func (s *site) uninstall(version string) {
	s.removeGroup("reach")
	s.helm(version, "uninstall", "--cascade=foreground")
	s.checkUninstalled()
}

// checkUninstalled checks that the cluster's own network works without Holdfast.
func (s *site) checkUninstalled() {
	s.Helper()
	s.awaitOutput(patience, "^$", "get", "pods", "--namespace", cluster.Namespace, "--selector=app.kubernetes.io/name=holdfast", "--output=name")
	s.apply(statefulSet("afterwards", "afterwards", worker, ""))
	s.awaitPods("group=afterwards", 1)
	s.await(time.Minute, "a new pod reaches Services", s.podSource("afterwards-0").reaches(apiService()))
	s.removeGroup("afterwards")
	s.Log("CNI files that remain:", strings.Fields(s.onNode(worker, "ls /etc/cni/net.d")))
}
