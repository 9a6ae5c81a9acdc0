package charts_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/validation"
)

// withVersion returns a copy of the chart that has another version, also as that of its application.
func (c *chart) withVersion(t *testing.T, version string) *chart {
	t.Helper()
	other := &chart{helm: c.helm, dir: filepath.Join(t.TempDir(), "holdfast")}
	if err := os.CopyFS(other.dir, os.DirFS(c.dir)); err != nil {
		t.Fatal(err)
	}
	metadata := fmt.Appendf(nil, "{apiVersion: v2, name: holdfast, version: %q, appVersion: %[1]q}", version)
	if err := os.WriteFile(filepath.Join(other.dir, "Chart.yaml"), metadata, 0o644); err != nil {
		t.Fatal(err)
	}
	return other
}

func fluxClaims(t *testing.T, c *chart) {
	// The label helm.sh/chart is cut after the character that follows this text.
	long := "0.3.0-" + strings.Repeat("a", 47)
	for name, version := range map[string]string{
		"a digest":             "0.3.0+1a2b3c4d5e6f",
		"a cut at a plus sign": long + "+1a2b3c4d5e6f",
		"a cut at a dot":       long + ".1+1a2b3c4d5e6f",
		"a hyphen at its end":  "0.3.0-rc-",
	} {
		claim(t, "labels and names are valid for a version with "+name, func(t *testing.T) {
			for key, object := range c.withVersion(t, version).render(t, "--is-upgrade", poolV4) {
				sets := []map[string]string{object.GetLabels()}
				switch object := object.(type) {
				case *appsv1.DaemonSet:
					sets = append(sets, object.Spec.Template.Labels)
				case *appsv1.Deployment:
					sets = append(sets, object.Spec.Template.Labels)
				case *batchv1.Job:
					sets = append(sets, object.Spec.Template.Labels, map[string]string{batchv1.JobNameLabel: object.Name})
				}
				faults := validation.IsDNS1123Subdomain(object.GetName())
				for _, set := range sets {
					for _, value := range set {
						faults = append(faults, content.IsLabelValue(value)...)
					}
				}
				if len(faults) > 0 {
					t.Fatalf("%s with the labels %v: %q", key, sets, faults)
				}
			}
		})
	}
}
