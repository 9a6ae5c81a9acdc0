package takeover_test

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

var servers apitest.Servers

func TestMain(m *testing.M) { os.Exit(servers.Main(m)) }

// spiderpool is an API server with the objects that Spiderpool has left in a cluster whose
// pods run.
type spiderpool struct {
	config     *rest.Config
	store      *cluster.Client
	dynamic    dynamic.Interface
	kubeconfig string
}

// resources has the kinds of testdata/spiderpool.yaml, in the order in which they are
// created: others refer to the UIDs of the first two.
var resources = []struct{ kind, group, version, resource string }{
	{"Pod", "", "v1", "pods"},
	{"SpiderSubnet", "spiderpool.spidernet.io", "v2beta1", "spidersubnets"},
	{"SpiderIPPool", "spiderpool.spidernet.io", "v2beta1", "spiderippools"},
	{"SpiderReservedIP", "spiderpool.spidernet.io", "v2beta1", "spiderreservedips"},
	{"SpiderCoordinator", "spiderpool.spidernet.io", "v2beta1", "spidercoordinators"},
	{"SpiderMultusConfig", "spiderpool.spidernet.io", "v2beta1", "spidermultusconfigs"},
	{"SpiderEndpoint", "spiderpool.spidernet.io", "v2beta1", "spiderendpoints"},
	{"StatefulSet", "apps", "v1", "statefulsets"},
	{"Deployment", "apps", "v1", "deployments"},
}

// emptySpiderpool returns the API server without objects.
func emptySpiderpool(t *testing.T) *spiderpool {
	t.Helper()
	apitest.Program(t, "kubectl")
	s := &spiderpool{config: cluster.NewRESTConfig(servers.Config(t), "holdfast-test"), kubeconfig: filepath.Join(t.TempDir(), "kubeconfig")}
	s.store = apitest.Must[*cluster.Client](t)(cluster.New(s.config, nil))
	s.dynamic = apitest.Must[dynamic.Interface](t)(dynamic.NewForConfig(s.config))
	if err := apitest.WriteKubeconfig(s.config, s.kubeconfig, "", rest.ImpersonationConfig{}); err != nil {
		t.Fatal(err)
	}
	return s
}

// afterSpiderpool returns the API server with nothing but what Spiderpool has left.
func afterSpiderpool(t *testing.T) *spiderpool {
	t.Helper()
	s := emptySpiderpool(t)
	s.definitions(t)
	text := string(apitest.Must[[]byte](t)(os.ReadFile("testdata/spiderpool.yaml")))
	for _, r := range resources {
		text = s.load(t, text, r.kind, schema.GroupVersionResource{Group: r.group, Version: r.version, Resource: r.resource})
	}
	return s
}

// load creates the objects of a kind. It returns the text with their new UIDs.
func (s *spiderpool) load(t *testing.T, text, kind string, gvr schema.GroupVersionResource) string {
	t.Helper()
	replaced := text
	documents := utilyaml.NewYAMLReader(bufio.NewReader(strings.NewReader(text)))
	for {
		document, err := documents.Read()
		if err == io.EOF {
			return replaced
		}
		var o unstructured.Unstructured
		if err == nil {
			err = yaml.Unmarshal(document, &o.Object)
		}
		if err != nil {
			t.Fatal(err)
		}
		if o.GetKind() != kind {
			continue
		}
		was := string(o.GetUID())
		o.SetUID("")
		client := s.dynamic.Resource(gvr).Namespace(o.GetNamespace())
		stored := apitest.Must[*unstructured.Unstructured](t)(client.Create(t.Context(), &o, metav1.CreateOptions{}))
		if status, ok := o.Object["status"]; ok && kind != "SpiderEndpoint" {
			stored.Object["status"] = status
			apitest.Must[*unstructured.Unstructured](t)(client.UpdateStatus(t.Context(), stored, metav1.UpdateOptions{}))
		}
		if was != "" {
			replaced = strings.ReplaceAll(replaced, was, string(stored.GetUID()))
		}
	}
}

// definitions makes the CustomResourceDefinitions like Spiderpool's: without conditions,
// selectable fields and rules.
func (s *spiderpool) definitions(t *testing.T) {
	t.Helper()
	err := fs.WalkDir(crds.YAML(), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || strings.Contains(path, "ipblocks") {
			return err
		}
		var d map[string]any
		if err := yaml.Unmarshal(apitest.Must[[]byte](t)(fs.ReadFile(crds.YAML(), path)), &d); err != nil {
			return err
		}
		old := without(d, "x-kubernetes-validations", "selectableFields", "conditions")
		s.replaceDefinition(t, old.(map[string]any))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

var definitionResource = schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}

func (s *spiderpool) replaceDefinition(t *testing.T, d map[string]any) {
	t.Helper()
	next := unstructured.Unstructured{Object: d}
	client := s.dynamic.Resource(definitionResource)
	stored := apitest.Must[*unstructured.Unstructured](t)(client.Get(t.Context(), next.GetName(), metav1.GetOptions{}))
	stored.Object["spec"] = next.Object["spec"]
	apitest.Must[*unstructured.Unstructured](t)(client.Update(t.Context(), stored, metav1.UpdateOptions{}))
}

// without returns a JSON value without the keys at any depth.
func without(value any, keys ...string) any {
	switch v := value.(type) {
	case map[string]any:
		left := map[string]any{}
		for key, of := range v {
			if !slices.Contains(keys, key) {
				left[key] = without(of, keys...)
			}
		}
		return left
	case []any:
		left := make([]any, 0, len(v))
		for _, of := range v {
			left = append(left, without(of, keys...))
		}
		return left
	}
	return value
}

// run runs a line with helm or kubectl, in the directory of the checkout.
func (s *spiderpool) run(t *testing.T, line string) string {
	t.Helper()
	apitest.Program(t, "helm")
	apitest.Program(t, "kubectl")
	cmd := exec.CommandContext(context.WithoutCancel(t.Context()), "sh", "-ec", line)
	cmd.Dir = apitest.Must[string](t)(filepath.Abs("../../.."))
	cmd.Env = append(os.Environ(), "KUBECONFIG="+s.kubeconfig, "PATH="+apitest.BinDir()+":"+os.Getenv("PATH"), "HOME="+filepath.Dir(s.kubeconfig))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", line, err, out)
	}
	return string(out)
}

// object returns metadata and spec of an object as text, without what each write changes.
func (s *spiderpool) object(t *testing.T, resource, name string) string {
	t.Helper()
	gvr := schema.GroupVersionResource{Group: "spiderpool.spidernet.io", Version: "v2beta1", Resource: resource}
	o, err := s.dynamic.Resource(gvr).Get(t.Context(), name, metav1.GetOptions{})
	if err != nil {
		return err.Error()
	}
	o.SetManagedFields(nil)
	return string(apitest.Must[[]byte](t)(json.Marshal(o.Object)))
}
