//go:build e2e

package neighbours

import (
	"bytes"
	"context"
	"crypto/sha256"
	_ "embed"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"time"

	"github.com/holdfast-ipam/holdfast/e2e/cluster"
)

// Flux's helm-controller runs on the host, during each step that needs it. The test does the work of the
// source-controller: it serves the packed chart, and names it in the status of an OCIRepository.

//go:embed testdata/flux.yaml
var fluxSources string

// The release has no retries, so each action has to succeed at once. Flux reports drift, and leaves it.
const helmRelease = `
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: holdfast, namespace: flux-system}
spec:
  chartRef: {kind: OCIRepository, name: holdfast}
  releaseName: holdfast
  targetNamespace: kube-system
  storageNamespace: kube-system
  interval: 1h
  timeout: 8m
  driftDetection: {mode: warn}
  uninstall: {deletionPropagation: foreground}
  values:`

const ociRepository = `
apiVersion: source.toolkit.fluxcd.io/v1
kind: OCIRepository
metadata: {name: holdfast, namespace: flux-system}
spec:
  url: oci://registry.example/charts/holdfast
  ref: {tag: %q}
  layerSelector: {mediaType: application/vnd.cncf.helm.chart.content.v1.tar+gzip, operation: copy}
  interval: 1h
`

const ociRepositoryStatus = `
status:
  observedGeneration: %[1]s
  artifact: {url: "%[2]s/%[3]s", path: %[3]q, revision: "%[4]s@sha256:%[5]x", digest: "sha256:%[5]x", size: %[6]d, lastUpdateTime: %[7]q}
  conditions: [{type: Ready, status: "True", reason: Succeeded, message: stored, observedGeneration: %[1]s, lastTransitionTime: %[7]q}]
`

// inFlux returns the arguments of kubectl for the object of a kind in Flux's namespace.
func inFlux(verb, kind string, args ...string) []string {
	return append([]string{"--namespace=flux-system", verb, kind, "holdfast"}, args...)
}

func (s *site) prepareFlux() (program, definitions string) {
	s.Helper()
	program, definitions, _ = strings.Cut(s.prepare("flux"), "\n")
	return program, definitions
}

// runFlux runs the helm-controller until the step ends.
func (s *site) runFlux() {
	s.Helper()
	program, _ := s.prepareFlux()
	ctx, stop := context.WithCancel(s.ctx)
	cmd := s.cluster.Command(ctx, program, "--metrics-addr=0", "--health-addr=0", "--log-encoding=console")
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	s.Cleanup(stop)
	s.must(cmd.Start())
	s.Cleanup(func() {
		stop()
		if err := cmd.Wait(); s.Failed() {
			s.Logf("helm-controller: %v\n%s", err, &log)
		}
	})
}

// publishChart offers the chart with a version until the step ends. It returns the version that Flux makes of it.
func (s *site) publishChart(version string) string {
	s.Helper()
	dir, file := s.TempDir(), "holdfast-"+version+".tgz"
	s.run("helm", "package", "charts/holdfast", "--destination", dir, "--version", version, "--app-version", version)
	packed, err := os.ReadFile(dir + "/" + file)
	s.must(err)
	server := httptest.NewServer(http.FileServer(http.Dir(dir)))
	s.Cleanup(server.Close)
	s.apply(fmt.Sprintf(ociRepository, version))
	generation, digest := s.kubectl(inFlux("get", "ocirepository", "--output=jsonpath={.metadata.generation}")...), sha256.Sum256(packed)
	status := fmt.Sprintf(ociRepositoryStatus, generation, server.URL, file, version, digest, len(packed), time.Now().UTC().Format(time.RFC3339))
	s.kubectl(inFlux("patch", "ocirepository", "--subresource=status", "--type=merge", "--patch", status)...)
	return fmt.Sprintf("%s+%x", version, digest[:6])
}

// awaitRelease checks that Flux's one attempt at a version succeeds, and that it then finds no drift.
func (s *site) awaitRelease(version string) {
	s.Helper()
	status := func(template string) []string { return inFlux("get", "helmrelease", "--output=jsonpath="+template) }
	const ready = `{.status.conditions[?(@.type=="Ready")]['status', 'message']}`
	outcome := status(`{.status.lastAttemptedRevision} {.status.conditions[?(@.type=="Reconciling")].status}{.status.conditions[?(@.type=="Stalled")].status} ` + ready)
	s.awaitOutput(2*patience, `^`+strings.ReplaceAll(version, "+", `\+`)+` ( True |\w* False )`, outcome...)
	if said := s.kubectl(status(ready)...); !strings.HasPrefix(said, "True") || !strings.Contains(said, version) {
		s.Fatal(said)
	}
	s.awaitOutput(time.Second, "^holdfast-"+strings.ReplaceAll(version, "+", "_")+"$",
		"--namespace", cluster.Namespace, "get", "daemonset", "holdfast", `--output=jsonpath={.metadata.labels.helm\.sh/chart}`)
	s.awaitCoordinator()

	s.kubectl(inFlux("annotate", "helmrelease", "--overwrite", "reconcile.fluxcd.io/requestedAt="+version)...)
	s.awaitOutput(patience, "^"+strings.ReplaceAll(version, "+", `\+`)+` \.$`, status(`{.status.lastHandledReconcileAt} {.status.conditions[?(@.type=="Reconciling")].status}.`)...)
	s.awaitOutput(time.Second, "^False ", status(`{.status.conditions[?(@.type=="Drifted")]['status', 'message']}`)...)
}

func (s *site) installByFlux() {
	_, definitions := s.prepareFlux()
	s.kubectl("apply", "--server-side", "--filename", definitions)
	s.apply(fluxSources)
	version := s.publishChart("0.3.0")
	s.apply(helmRelease + strings.ReplaceAll(argoValues, "\n", "\n    "))
	s.runFlux()
	s.awaitRelease(version)
	s.kubectl("get", "spiderippool", "default-v4-ippool")
	s.awaitOnlyController(controlPlane)
}

// upgradeByFlux replaces all of Holdfast's pods, because they have the version in a label.
func (s *site) upgradeByFlux() {
	pods := s.startEveryKind()
	version := s.publishChart("0.3.1")
	s.runFlux()
	s.awaitRelease(version)
	s.checkUndisturbed(pods)
	s.restartKeepsAddresses("app in (eth0-on-lan, net1-on-lan)", 2)
	s.checkRecords()
}

func (s *site) uninstallByFlux() {
	s.removeGroup("reach")
	s.kubectl(inFlux("delete", "helmrelease", "--wait=false")...)
	s.runFlux()
	s.awaitOutput(2*patience, "^$", inFlux("get", "helmrelease", "--ignore-not-found", "--output=jsonpath={.status.conditions}")...)
	s.kubectl("get", "spiderippools", "lan", "default-v4-ippool")
	s.checkUninstalled()
}
