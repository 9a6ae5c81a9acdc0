package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

func TestAPIServerTakesTheExportOfEachReleaseWhole(t *testing.T) {
	paths := apitest.Must[[]string](t)(filepath.Glob("testdata/*/export.yaml"))
	if len(paths) == 0 {
		t.Fatal("no release has an export")
	}
	for _, path := range paths {
		t.Run(filepath.Base(filepath.Dir(path)), func(t *testing.T) {
			client := dynamic.NewForConfigOrDie(servers.Config(t))
			text := string(apitest.Must[[]byte](t)(os.ReadFile(path)))
			_, objects, _ := strings.Cut(text, "---\n") // Notes may come first.
			for document := range strings.SplitSeq(objects, "\n---\n") {
				var o unstructured.Unstructured
				if err := yaml.Unmarshal([]byte(document), &o); err != nil {
					t.Fatal(err)
				}
				// Server-side apply refuses a field that the schema lacks.
				resource := client.Resource(o.GroupVersionKind().GroupVersion().WithResource(strings.ToLower(o.GetKind()) + "s"))
				if _, err := resource.Namespace(o.GetNamespace()).Apply(t.Context(), o.GetName(), &o, metav1.ApplyOptions{FieldManager: "import"}); err != nil {
					t.Errorf("%s %s: %v", o.GetKind(), o.GetName(), err)
				}
			}
		})
	}
}
