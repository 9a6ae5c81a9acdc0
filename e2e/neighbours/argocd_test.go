//go:build e2e

package neighbours

import (
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-ipam/holdfast/e2e/cluster"
)

// argoCD runs the repository server and the application controller. The repository is a directory of the node.
//
//go:embed testdata/argocd.yaml
var argoCD string

// The application has no selfHeal, so each commit is synced once. Argo CD repeats only requests that fail, as
// when a busy API server is slow to list a new CRD.
const application = `
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: holdfast, namespace: argocd, finalizers: [resources-finalizer.argocd.argoproj.io]}
spec:
  project: default
  source: {repoURL: "file:///repository", path: holdfast, targetRevision: main, helm: {valueFiles: [site.yaml]}}
  destination: {server: "https://kubernetes.default.svc", namespace: kube-system}
  syncPolicy: {automated: {prune: true}}
`

// The default pool is there to show that the first sync has the objects of the chart's own kinds.
const argoValues = `
image: {repository: holdfast, tag: dev}
multus: {image: {repository: holdfast-multus, tag: v4.3.0}}
clusterDefaultPool: {installIPv4IPPool: true, ipv4Subnet: 10.6.0.0/16, ipv4IPRanges: [10.6.42.1-10.6.42.9]}
`

func (s *site) startArgoCD() {
	s.prepare("image", "argocd")
	s.onNode(controlPlane, "mkdir -p /var/local/repository")
	s.apply(argoCD)
	s.awaitRollout("argocd", "deployment/argocd")
	s.Log(s.inArgoCD("ARGOCD_BINARY_NAME=argocd argocd version --client --short"))
}

func (s *site) inArgoCD(script string) string {
	s.Helper()
	return s.kubectl("--namespace=argocd", "exec", "deployment/argocd", "--container=repository", "--", "bash", "-ec", script)
}

// commitChart commits the chart with these values, and returns the commit.
func (s *site) commitChart(values string) string {
	s.Helper()
	s.run("docker", "cp", "charts/holdfast", controlPlane+":/var/local/repository/")
	s.onNode(controlPlane, "cat >/var/local/repository/holdfast/site.yaml <<'END'"+values+"\nEND")
	return s.inArgoCD(`cd /repository
git init --quiet --initial-branch main
git add --all
git -c user.name=Administrator -c user.email=admin@example.org commit --quiet --allow-empty --message 'Change Holdfast'
git rev-parse HEAD`)
}

// refresh makes Argo CD render the chart again, and compare it with the cluster.
func (s *site) refresh() {
	s.Helper()
	s.kubectl("--namespace=argocd", "annotate", "application", "holdfast", "--overwrite", "argocd.argoproj.io/refresh=hard")
	s.awaitOutput(patience, "^$", "--namespace=argocd", "get", "application", "holdfast", `--output=jsonpath={.metadata.annotations.argocd\.argoproj\.io/refresh}`)
}

// awaitSync checks that the one sync of a commit succeeds, and that a new rendering then shows no drift.
func (s *site) awaitSync(commit string) {
	s.Helper()
	status := func(template string) []string {
		return []string{"--namespace=argocd", "get", "application", "holdfast", "--output=jsonpath=" + template}
	}
	s.refresh()
	s.awaitOutput(2*patience, commit+" (Succeeded|Failed|Error)", status("{.status.operationState.syncResult.revision} {.status.operationState.phase} {.status.conditions}")...)
	if outcome := s.kubectl(status("{.status.operationState.phase}: {.status.operationState.message}")...); !strings.HasPrefix(outcome, "Succeeded") {
		s.Fatal(outcome)
	}
	s.Log("retries of the sync:", cmp.Or(s.kubectl(status("{.status.operationState.retryCount}")...), "0"))
	s.awaitCoordinator()
	s.refresh()
	s.await(time.Minute, "the application is in sync", func(ctx context.Context) error {
		state, err := s.cluster.Kubectl(ctx, "", status(`{.status.sync.status} {.status.health.status}{range .status.resources[?(@.status=="OutOfSync")]} {.kind}/{.name}{end}`)...)
		if err == nil && state != "Synced Healthy" {
			err = fmt.Errorf("it is %s", state)
		}
		return err
	})
}

func (s *site) installByArgoCD() {
	commit := s.commitChart(argoValues)
	s.apply(application)
	s.awaitSync(commit)
	s.kubectl("get", "spiderippool", "default-v4-ippool")
	s.awaitOnlyController(controlPlane)
}

// awaitOnlyController waits until there is one controller, which leads and whose node matches a regular expression.
func (s *site) awaitOnlyController(node string) {
	s.Helper()
	pods := []string{"--namespace", cluster.Namespace, "get", "pods", "--selector=app.kubernetes.io/name=holdfast,app.kubernetes.io/component=controller"}
	s.awaitOutput(2*time.Minute, "^"+node+"$", append(pods, "--output=jsonpath={.items[*].spec.nodeName}")...)
	name := s.kubectl(append(pods, "--output=jsonpath={.items[*].metadata.name}")...)
	s.awaitOutput(2*time.Minute, name, "--namespace", cluster.Namespace, "get", "lease", "holdfast", "--output=jsonpath={.spec.holderIdentity}")
}

// moveControllerToWorker first replaces the controller's pod, which has to return to the control plane
// although its predecessor still has the ports there.
func (s *site) moveControllerToWorker() {
	replace := func(node string) {
		s.kubectl("--namespace", cluster.Namespace, "delete", "pods", "--selector=app.kubernetes.io/name=holdfast,app.kubernetes.io/component=controller")
		s.awaitOnlyController(node)
	}
	replace(controlPlane)
	s.kubectl("cordon", controlPlane)
	defer s.kubectl("uncordon", controlPlane)
	replace("(" + worker + "|" + otherWorker + ")")
}

func (s *site) upgradeByArgoCD() {
	pods := s.startEveryKind()
	s.awaitSync(s.commitChart(argoValues + "spiderpoolAgent: {podAnnotations: {upgrade: first}}\nspiderpoolController: {podAnnotations: {upgrade: first}}"))
	s.awaitOnlyController(controlPlane)
	s.checkUndisturbed(pods)
	s.restartKeepsAddresses("app in (eth0-on-lan, net1-on-lan)", 2)
	s.checkRecords()
}

func (s *site) uninstallByArgoCD() {
	s.removeGroup("reach")
	s.kubectl("--namespace=argocd", "delete", "application", "holdfast", "--timeout", patience.String())
	s.kubectl("get", "spiderippools", "lan", "default-v4-ippool")
	s.checkUninstalled()
}
