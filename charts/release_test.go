package charts_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// These objects have pods.
const (
	agent          = "DaemonSet/holdfast"
	controller     = "Deployment/holdfast-controller"
	multus         = "DaemonSet/holdfast-multus"
	awaitJob       = "Job/holdfast-await-agents"
	certificateJob = "Job/holdfast-webhook-certificate"
	// namedControllers takes the place of controller if the values name nodes for it.
	namedControllers = "DaemonSet/holdfast-controller"
)

// A release has the rendered objects by kind and name, such as DaemonSet/holdfast. The name of a
// job lacks the checksum at its end.
type release map[string]metav1.Object

// parseRelease refuses unknown kinds, unknown or repeated fields, and values of a wrong type.
func parseRelease(manifest []byte) (release, error) {
	scheme := runtime.NewScheme()
	kinds := runtime.NewSchemeBuilder(admissionv1.AddToScheme, appsv1.AddToScheme, batchv1.AddToScheme, corev1.AddToScheme, flowcontrolv1.AddToScheme, rbacv1.AddToScheme, v2beta1.AddToScheme)
	if err := kinds.AddToScheme(scheme); err != nil {
		return nil, err
	}
	r := release{}
	documents := yaml.NewYAMLReader(bufio.NewReader(bytes.NewReader(manifest)))
	for {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return r, nil
		} else if err != nil {
			return nil, err
		}
		if err := r.add(scheme, document); err != nil {
			return nil, fmt.Errorf("%w, in:\n%.300s", err, document)
		}
	}
}

func (r release) add(scheme *runtime.Scheme, document []byte) error {
	var fields unstructured.Unstructured
	if err := yaml.UnmarshalStrict(document, &fields.Object); err != nil || fields.Object == nil {
		return err
	}
	key := fields.GetKind() + "/" + fields.GetName()
	if checksum := strings.LastIndex(key, "-"); fields.GetKind() == "Job" && checksum >= 0 {
		key = key[:checksum]
	}
	if r[key] != nil {
		return fmt.Errorf("%s is rendered twice", key)
	}
	// The types of these kinds are in modules that the project does not require.
	if slices.Contains([]string{"CustomResourceDefinition", "PodMonitor", "PrometheusRule"}, fields.GetKind()) {
		r[key] = &fields
		return nil
	}
	typed, err := scheme.New(fields.GroupVersionKind())
	if err != nil {
		return err
	}
	r[key] = typed.(metav1.Object)
	return runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(fields.Object, typed, true)
}

// literal parses a manifest that has a field which no values make the chart render.
func literal(t *testing.T, manifest string) release {
	t.Helper()
	r, err := parseRelease([]byte("---\n" + manifest))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// get returns an object that has to exist.
func get[T any](t *testing.T, r release, key string) *T {
	t.Helper()
	object, ok := any(r[key]).(*T)
	if !ok {
		t.Fatalf("no %s of type %T among %q", key, object, r.keys(""))
	}
	return object
}

// file parses a file of a ConfigMap as strictly as an object. Unless its name ends in .yml, it has to be JSON.
func file[T any](t *testing.T, r release, configMap, name string) (parsed T) {
	t.Helper()
	text, ok := get[corev1.ConfigMap](t, r, configMap).Data[name]
	if !ok {
		t.Fatalf("%s has no %s", configMap, name)
	}
	if !strings.HasSuffix(name, ".yml") && !json.Valid([]byte(text)) {
		t.Fatalf("%s of %s is not JSON:\n%s", name, configMap, text)
	}
	var fields map[string]any
	err := yaml.UnmarshalStrict([]byte(text), &fields)
	if err == nil {
		err = runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(fields, &parsed, true)
	}
	if err != nil {
		t.Fatalf("%s of %s: %v", name, configMap, err)
	}
	return parsed
}

// keys returns the keys that begin with the prefix, in order.
func (r release) keys(prefix string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r)), func(key string) bool { return !strings.HasPrefix(key, prefix) })
}

// pods returns the pod of each DaemonSet, Deployment and job, by the key of that object.
func (r release) pods() map[string]corev1.PodSpec {
	pods := map[string]corev1.PodSpec{}
	for key, object := range r {
		switch object := object.(type) {
		case *appsv1.DaemonSet:
			pods[key] = object.Spec.Template.Spec
		case *appsv1.Deployment:
			pods[key] = object.Spec.Template.Spec
		case *batchv1.Job:
			pods[key] = object.Spec.Template.Spec
		}
	}
	return pods
}

func (r release) pod(t *testing.T, key string) corev1.PodSpec {
	t.Helper()
	pod, ok := r.pods()[key]
	if !ok {
		t.Fatalf("no %s among %q", key, r.keys(""))
	}
	return pod
}

// containers returns all containers and init containers, by keys such as DaemonSet/holdfast/agent.
func (r release) containers() map[string]corev1.Container {
	containers := map[string]corev1.Container{}
	for key, pod := range r.pods() {
		for _, container := range slices.Concat(pod.InitContainers, pod.Containers) {
			containers[key+"/"+container.Name] = container
		}
	}
	return containers
}

func (r release) container(t *testing.T, pod, name string) corev1.Container {
	t.Helper()
	container, ok := r.containers()[pod+"/"+name]
	if !ok {
		t.Fatalf("%s has no container %s", pod, name)
	}
	return container
}

// hostPath returns the directory on the node of a volume that has to exist.
func (r release) hostPath(t *testing.T, pod, name string) string {
	t.Helper()
	for _, volume := range r.pod(t, pod).Volumes {
		if volume.Name == name && volume.HostPath != nil {
			return volume.HostPath.Path
		}
	}
	t.Fatalf("%s has no volume %s on the node", pod, name)
	return ""
}

// flag returns each value that the arguments of a container give to a flag.
func flag(container corev1.Container, name string) (values []string) {
	for _, arg := range container.Args {
		if value, ok := strings.CutPrefix(arg, name+"="); ok {
			values = append(values, value)
		}
	}
	return values
}

func equal[T any](t *testing.T, field string, got, want T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", field, diff)
	}
}

func hasFlag(t *testing.T, container corev1.Container, name, want string) {
	t.Helper()
	equal(t, name+" of container "+container.Name, flag(container, name), []string{want})
}

// A lookup describes each place in a release that has something.
type lookup func(release) []string

// absent checks that the lookup finds nothing in r. It has to find something in the control,
// because a lookup with a misspelt name finds nothing anywhere.
func absent(t *testing.T, find lookup, r, control release) {
	t.Helper()
	if found := find(r); len(found) > 0 {
		t.Errorf("found %q, want nothing", found)
	}
	if len(find(control)) == 0 {
		t.Error("the lookup finds nothing in the control either")
	}
}

// objects finds the objects whose keys begin with the prefix.
func objects(prefix string) lookup {
	return func(r release) []string { return r.keys(prefix) }
}

// flags finds the containers that have a flag.
func flags(name string) lookup {
	return func(r release) []string {
		return where(r.containers(), func(c corev1.Container) bool { return flag(c, name) != nil })
	}
}

// mentions finds the fields of all objects that have the word in their name or value, in any case.
// It is for claims that a feature leaves no trace.
func mentions(t *testing.T, word string) lookup {
	return func(r release) (found []string) {
		var walk func(path string, value any)
		walk = func(path string, value any) {
			switch value := value.(type) {
			case map[string]any:
				for name, field := range value {
					walk(path+"."+name, name)
					walk(path+"."+name, field)
				}
			case []any:
				for i, item := range value {
					walk(fmt.Sprintf("%s[%d]", path, i), item)
				}
			case string:
				if strings.Contains(strings.ToLower(value), strings.ToLower(word)) {
					found = append(found, path)
				}
			}
		}
		for key, object := range r {
			fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(object)
			if err != nil {
				t.Fatalf("%s: %v", key, err)
			}
			walk(key, fields)
		}
		slices.Sort(found)
		return found
	}
}

// where returns the keys of the values that match, in order.
func where[V any](all map[string]V, matches func(V) bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(key string) bool { return !matches(all[key]) })
}
