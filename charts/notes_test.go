package charts_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

// notesOf returns a chart that renders the notes of the release too, which `helm template` leaves out.
func notesOf(t *testing.T) func(values ...string) string {
	t.Helper()
	c := openChart(t)
	const template = "notes: |\n  {{- include (print $.Template.BasePath \"/NOTES.txt\") . | nindent 2 }}\n"
	if err := os.WriteFile(filepath.Join(c.dir, "templates", "notes.yaml"), []byte(template), 0o600); err != nil {
		t.Fatal(err)
	}
	return func(values ...string) string {
		t.Helper()
		notes, err := c.template(t, append(values, "--show-only=templates/notes.yaml")...)
		if err != nil {
			t.Fatal(err)
		}
		return string(notes)
	}
}

func TestValueWithoutEffectHasANote(t *testing.T) {
	t.Parallel()
	notes := notesOf(t)
	if said := notes(ownCNI, poolV4, "sriov.install=false", "spiderpoolAgent.updateStrategy.type=RollingUpdate"); strings.Contains(said, "no effect") {
		t.Errorf("values that have their effect get a note:\n%s", said)
	}
	said := notes("cni.master=ens192", "multus.multusCNI.daemon.pluginHostPaths={/usr/libexec/cni}", "clusterDefaultPool.ipv4Subnet=10.6.0.0/16",
		"spiderpoolController.hostnetwork=false", "sriov.replicas=2", "spiderpoolAgent.prometheus.prometheusRule.enableWarningIPAMReleaseFailure=false")
	for _, want := range []string{
		"cni.master: it needs cni.install=true", "multus.multusCNI.daemon.pluginHostPaths: only the thick", "clusterDefaultPool.ipv4Subnet: it needs",
		"spiderpoolController.hostnetwork: remove it", "sriov: remove it", "enableWarningIPAMReleaseFailure: remove it",
	} {
		if !strings.Contains(said, want) {
			t.Errorf("the notes lack %q:\n%s", want, said)
		}
	}
}

func readYAML[T any](t *testing.T, path string) (value T) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err == nil {
		err = yaml.Unmarshal(text, &value)
	}
	if err != nil {
		t.Fatal(err)
	}
	return value
}

// leaves returns the dotted paths of a tree's values. An empty map is a value.
func leaves(tree map[string]any) (paths []string) {
	for key, value := range tree {
		below, _ := value.(map[string]any)
		if len(below) == 0 {
			paths = append(paths, key)
		}
		for _, path := range leaves(below) {
			paths = append(paths, key+"."+path)
		}
	}
	return paths
}

func TestEveryValueOfSpiderpoolHasAnEffectOrANote(t *testing.T) {
	known := leaves(readYAML[map[string]any](t, "holdfast/values.yaml"))
	rules := readYAML[struct{ Ignored, Refused map[string]string }](t, "holdfast/spiderpool-values.yaml")
	known = slices.AppendSeq(slices.AppendSeq(known, maps.Keys(rules.Ignored)), maps.Keys(rules.Refused))
	// These apply under Spiderpool's names, and values.yaml has them under others.
	known = append(known, "multus.multusCNI.image", "spiderpoolAgent.updateStrategy.rollingUpdate.maxUnavailable", "spiderpoolController.webhookPort",
		"spiderpoolController.prometheus.serviceMonitor")
	for _, key := range []string{"install", "namespace", "labels", "annotations"} {
		known = append(known, "spiderpoolController.prometheus.prometheusRule."+key)
	}
	for _, path := range leaves(readYAML[map[string]any](t, "../internal/feature/takeover/testdata/values.yaml")) {
		if !slices.ContainsFunc(known, func(k string) bool { return strings.HasPrefix(path+".", k+".") }) {
			t.Errorf("the chart accepts %s without a word", path)
		}
	}
}
