package takeover_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/feature/takeover"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// notes adds a template with the notes of the release, which `helm template` leaves out.
const notes = `notes: |
  {{- include (print $.Template.BasePath "/NOTES.txt") . | nindent 2 }}
`

// template renders Holdfast's chart, and its notes, with a values file.
func template(t *testing.T, values []byte) (said string, err error) {
	t.Helper()
	helm := apitest.Program(t, "helm")
	dir := t.TempDir()
	chart, file := filepath.Join(dir, "holdfast"), filepath.Join(dir, "values.yaml")
	if err := os.CopyFS(chart, os.DirFS("../../../charts/holdfast")); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{file: string(values), filepath.Join(chart, "templates", "notes.yaml"): notes} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	out, err := exec.CommandContext(t.Context(), helm, "template", "holdfast", chart, "--kube-version", "1.37.0", "--values", file).CombinedOutput()
	return string(out), err
}

// TestValuesOfSpiderpoolInstallHoldfast gives all values of Spiderpool's chart, with their
// defaults, to the chart, and its notes say the same as the review.
func TestValuesOfSpiderpoolInstallHoldfast(t *testing.T) {
	text := apitest.Must[[]byte](t)(os.ReadFile("testdata/values.yaml"))
	said, err := template(t, text)
	if err != nil {
		t.Fatalf("the chart refuses Spiderpool's defaults: %s", said)
	}
	differ := 0
	for _, f := range apitest.Must[[]takeover.Finding](t)(takeover.ReviewHelmValues(text)) {
		if f.Result == takeover.FindingWorksAsBefore {
			continue
		}
		differ++
		if f.Result != takeover.FindingWorksDifferently {
			t.Errorf("%s is %s, and the chart accepts it", f.Field, f.Result)
		}
		if !strings.HasPrefix(f.Message, "remove it") && !strings.HasPrefix(f.Message, "write ") && !strings.HasPrefix(f.Message, "set it to ") {
			t.Errorf("%s: %q does not say what to write", f.Field, f.Message)
		}
		if !strings.Contains(said, ": "+f.Message+"\n") {
			t.Errorf("the notes do not have %s: %s", f.Field, f.Message)
		}
	}
	if differ < 50 {
		t.Errorf("the review names %d values that differ", differ)
	}
}

func TestChartRefusesValuesThatAreDangerousToIgnoreAllAtOnce(t *testing.T) {
	values := []byte(`
iaasNetworkProvider: {serverUrl: "https://provider.example"}
sriov: {install: true}
rdma: {rdmaSharedDevicePlugin: {install: true}}
spiderpoolAgent: {networkResourcePlugin: {enabled: true}}
ipam: {gc: {enabled: false}}
`)
	said, err := template(t, values)
	if err == nil {
		t.Fatal("the chart accepts them")
	}
	needed := 0
	for _, f := range apitest.Must[[]takeover.Finding](t)(takeover.ReviewHelmValues(values)) {
		if f.Result == takeover.FindingWorksAsBefore {
			continue
		}
		needed++
		if f.Result != takeover.FindingNeedsAction || !strings.Contains(said, f.Field) {
			t.Errorf("the review says %s of %s, and the chart:\n%s", f.Result, f.Field, said)
		}
	}
	if needed != 5 {
		t.Errorf("the review refuses %d values, want 5", needed)
	}
}

func TestValuesFileIsJudgedByItsValues(t *testing.T) {
	findings := apitest.Must[[]takeover.Finding](t)(takeover.ReviewHelmValues([]byte(`
ipam: {enableIPv6: true, gc: {enabled: true}, spiderSubnet: {enable: false}}
spiderpoolAgent: {image: {tag: dev}, tuneSysctlConfig: false, nodeSelector: {kubernetes.io/os: linux}}
plugins: {installCNI: true, installOvsCNI: true}
unheardOf: 1
`)))
	equal(t, []string{"differs: values plugins.installOvsCNI", "differs: values spiderpoolAgent.image.tag", "needed: values unheardOf"}, short(findings))
	if _, err := takeover.ReviewHelmValues([]byte("a: [")); err == nil {
		t.Error("a broken file is accepted")
	}
}
