package main

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apitypes "k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/compat"
)

const poolsDefinition = "spiderippools.spiderpool.spidernet.io"

// definitions are the CustomResourceDefinitions of an API server.
type definitions struct {
	rest.Interface
	kinds      *crds.Clients
	kubeconfig string
}

func newDefinitions(t *testing.T) *definitions {
	t.Helper()
	if testing.Short() {
		t.Skip("an API server takes seconds to register changed kinds")
	}
	config := servers.Config(t)
	client, err := cluster.New(cluster.NewRESTConfig(config, "holdfast-test"), nil)
	if err != nil {
		t.Fatal(err)
	}
	d := &definitions{Interface: client.Kube().REST(), kinds: client.Kinds(), kubeconfig: filepath.Join(t.TempDir(), "kubeconfig")}
	if err := apitest.WriteKubeconfig(config, d.kubeconfig, "", rest.ImpersonationConfig{}); err != nil {
		t.Fatal(err)
	}
	return d
}

func path(name string) string {
	return "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/" + name
}

// install runs the command and expects it to say something.
func (d *definitions) install(t *testing.T, say string) {
	t.Helper()
	if code, out := run(t, "install-crds", "--kubeconfig", d.kubeconfig); code != 0 || !strings.Contains(out, say) {
		t.Errorf("exit code %d, %q, want %q", code, out, say)
	}
}

// get returns a definition as JSON.
func (d *definitions) get(t *testing.T, name string) string {
	t.Helper()
	text, err := d.Get().AbsPath(path(name)).SetHeader("Accept", "application/json").DoRaw(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// apply applies a definition by the name of a GitOps tool.
func (d *definitions) apply(t *testing.T, name string, text []byte) {
	t.Helper()
	err := d.Patch(apitypes.ApplyPatchType).AbsPath(path(name)).
		Param("fieldManager", "gitops").Param("force", "true").Body(text).Do(context.WithoutCancel(t.Context())).Error()
	if err != nil {
		t.Fatal(err)
	}
}

// remove deletes a definition, and waits until it is gone.
func (d *definitions) remove(t *testing.T, name string) {
	t.Helper()
	apitest.Eventually(t, func() string {
		if err := d.Delete().AbsPath(path(name)).Do(t.Context()).Error(); !apierrors.IsNotFound(err) {
			return fmt.Sprintf("%s is still there: %v", name, err)
		}
		return ""
	})
}

// The test begins with the definitions of that release, which another program has applied, and a stored object.
func TestCustomResourceDefinitionsOfTheLastReleaseAreUpdatedWithTheirObjects(t *testing.T) {
	release := compat.Last()
	d := newDefinitions(t)
	files, err := fs.Glob(crds.YAML(), "yaml/*.yaml")
	if err != nil {
		t.Fatal(err)
	}
	ofRelease, err := exec.CommandContext(t.Context(), "git", "ls-tree", "--full-tree", "--name-only", release+":crds/yaml").Output()
	if err != nil {
		t.Fatalf("list the definitions of release %s: %v. A shallow checkout needs git fetch --unshallow", release, err)
	}
	changed := map[string]string{} // the versions of the definitions that differ from today's
	for _, file := range files {
		group, plural, _ := strings.Cut(strings.TrimSuffix(filepath.Base(file), ".yaml"), "_")
		if !slices.Contains(strings.Fields(string(ofRelease)), filepath.Base(file)) {
			d.remove(t, plural+"."+group)
			changed[plural+"."+group] = ""
			continue
		}
		text := apitest.Must[[]byte](t)(exec.CommandContext(t.Context(), "git", "show", release+":crds/"+file).Output())
		d.apply(t, plural+"."+group, text)
		if own, err := fs.ReadFile(crds.YAML(), file); err != nil || !bytes.Equal(own, text) {
			changed[plural+"."+group] = resourceVersion(d.get(t, plural+"."+group))
		}
	}
	pool := &v2beta1.SpiderIPPool{Name: "stored", Spec: v2beta1.IPPoolSpec{Subnet: "10.61.0.0/16", IPs: []string{"10.61.0.1-10.61.0.9"}}}
	if pool, err = d.kinds.IPPools().Create(t.Context(), pool, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.kinds.IPPools().Delete(context.WithoutCancel(t.Context()), "stored", metav1.DeleteOptions{}); err != nil {
			t.Error(err)
		}
	})
	d.install(t, "have all that this release needs")
	updated := d.get(t, poolsDefinition)
	for name, old := range changed {
		if resourceVersion(d.get(t, name)) == old {
			t.Errorf("the release's definition of %s is still there", name)
		}
	}
	d.install(t, "have all that this release needs")
	if again := d.get(t, poolsDefinition); resourceVersion(again) != resourceVersion(updated) {
		t.Error("the second time changed a definition")
	}
	got, err := d.kinds.IPPools().Get(t.Context(), "stored", metav1.GetOptions{})
	if err != nil || got.ResourceVersion != pool.ResourceVersion || got.Spec.Subnet != pool.Spec.Subnet {
		t.Errorf("the stored pool is %+v, %v", got, err)
	}
}

// An earlier chart may come after a later one.
func TestCustomResourceDefinitionOfALaterReleaseKeepsItsFields(t *testing.T) {
	d := newDefinitions(t)
	own, err := fs.ReadFile(crds.YAML(), "yaml/spiderpool.spidernet.io_spiderippools.yaml")
	if err != nil {
		t.Fatal(err)
	}
	later := strings.Replace(string(own), "              subnet:\n", "              fromALaterRelease:\n                type: string\n              subnet:\n", 1)
	d.apply(t, poolsDefinition, []byte(later))
	d.install(t, poolsDefinition+" is of a later release and stays")
	if !strings.Contains(d.get(t, poolsDefinition), `"fromALaterRelease":{`) {
		t.Error("a field is gone, and with it what objects have there")
	}
}

// resourceVersion returns the resourceVersion of an object in JSON.
func resourceVersion(object string) string {
	_, remainder, _ := strings.Cut(object, `"resourceVersion":"`)
	version, _, _ := strings.Cut(remainder, `"`)
	return version
}

func TestInstallationChangesNoDefinitionWhileAnObjectWouldLoseAField(t *testing.T) {
	d := newDefinitions(t)
	const name, objects = "spiderreservedips.spiderpool.spidernet.io", "/apis/spiderpool.spidernet.io/v2beta1/spiderreservedips"
	d.remove(t, name)
	d.apply(t, name, []byte(`{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: `+name+`}, spec: {
  group: spiderpool.spidernet.io, scope: Cluster, names: {kind: SpiderReservedIP, plural: spiderreservedips},
  versions: [{name: v2beta1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {
    ips: {type: array, items: {type: string}}, ticket: {type: string}, mode: {type: string, default: strict}}}}}}}]}}`))
	apitest.Eventually(t, func() string {
		const object = `{"apiVersion": "spiderpool.spidernet.io/v2beta1", "kind": "SpiderReservedIP", "metadata": {"name": "printer"}, "spec": {"ips": ["10.6.0.9"], "ticket": "N-17"}}`
		if err := d.Post().AbsPath(objects).SetHeader("Content-Type", "application/json").Body([]byte(object)).Do(t.Context()).Error(); err != nil {
			return err.Error()
		}
		return ""
	})
	const want = "SpiderReservedIP printer would lose its field spec.ticket. No CRD was changed"
	err := newApp().RunContext(t.Context(), []string{"holdfast", "install-crds", "--refuse-losses", "--kubeconfig", d.kubeconfig})
	if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(d.get(t, name), "ticket") {
		t.Fatalf("the error is %v, want %q", err, want)
	}
	if err := d.Patch(apitypes.MergePatchType).AbsPath(objects, "printer").Body([]byte(`{"spec": {"ticket": null}}`)).Do(t.Context()).Error(); err != nil {
		t.Fatal(err)
	}
	if code, out := run(t, "install-crds", "--refuse-losses", "--kubeconfig", d.kubeconfig); code != 0 || strings.Contains(d.get(t, name), "ticket") {
		t.Errorf("with only a default to lose: exit code %d, %q", code, out)
	}
}
