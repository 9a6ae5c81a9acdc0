package manifest

import (
	"cmp"
	"encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// addObject decodes an object that is no list. Of a kind that Holdfast ignores, only the name is recorded.
func (f *Files) addObject(place string, u *unstructured.Unstructured) error {
	version, _ := schema.ParseGroupVersion(u.GetAPIVersion()) // An invalid text gives an empty version.
	written := Kind{GroupVersionKind: version.WithKind(u.GetKind())}
	o := &Object{Kind: written, Name: u.GetName(), Namespace: cmp.Or(u.GetNamespace(), f.namespace), place: place, fields: u.Object}
	intended, isKnown := findIntendedKind(written)
	switch {
	case isKnown && written.Kind != intended.Kind:
		o.Refuse("kind: want %s, in this case", intended.Kind)
	case isKnown && version != intended.GroupVersion():
		o.Refuse("apiVersion: want %s, not %q", intended.GroupVersion(), u.GetAPIVersion())
	case isKnown:
		o.Kind = intended
		o.decodeStrictly()
	case written.GroupVersionKind == endpointKind():
		o.Kind.newValue = newValue[v2beta1.SpiderEndpoint]
		o.decodeStrictly()
	case written.Version == "":
		o.Refuse("apiVersion: it is missing")
	case isMisspelledKind(written):
		o.Refuse("kind: %s has no such kind", version)
	case hasPodTemplate(u):
		o.decodeOtherWorkload()
	}
	// A dry run of another object may fail without an object of these kinds, which have no namespace either.
	if o.Kind.ClusterScoped || slices.Contains([]string{"PriorityClass", "RuntimeClass", "CustomResourceDefinition"}, written.Kind) {
		o.Namespace = ""
	}
	if o.Name != "" {
		f.byID[o.id()] = o
	}
	if o.Value != nil {
		o.Value.SetNamespace(o.Namespace)
	}
	needsNoDryRun := o.Value == nil || written.GroupVersionKind == endpointKind()
	if needsNoDryRun && len(o.Faults) == 0 {
		return nil
	}
	return f.appendObject(o)
}

func (o *Object) id() objectID { return objectID{o.Kind.GroupKind(), o.Namespace, o.Name} }

func (f *Files) appendObject(o *Object) error {
	if f.Objects = append(f.Objects, o); len(f.Objects) > maxObjects {
		return fmt.Errorf("the files have more than %d workloads, pools and networks: name fewer at a time", maxObjects)
	}
	return nil
}

// dropRedefinedObjects keeps only the last definition of each object, which is what `kubectl apply` leaves in
// the cluster. An invalid definition stays, so that its faults are reported.
func (f *Files) dropRedefinedObjects() {
	f.Objects = slices.DeleteFunc(f.Objects, func(o *Object) bool {
		last := f.byID[o.id()]
		if last == nil || last == o || len(o.Faults) > 0 {
			return false
		}
		f.Notes = append(f.Notes, fmt.Sprintf("%s is defined twice: the later one, in %s, replaces that in %s", o, last.place, o.place))
		return true
	})
}

// decodeStrictly sets Value, unless a field is unknown or of the wrong type.
func (o *Object) decodeStrictly() {
	if value := o.Kind.newValue(); o.decodeInto(value, json.RejectUnknownMembers(true)) {
		o.Value = value
	}
}

// otherWorkload has the fields that the workloads of other projects share with a Deployment.
type otherWorkload struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		Replicas *int32                 `json:"replicas"`
		Template corev1.PodTemplateSpec `json:"template"`
	} `json:"spec"`
}

// hasPodTemplate reports whether an object of an unknown kind makes pods from spec.template.
func hasPodTemplate(u *unstructured.Unstructured) bool {
	_, hasContainers, _ := unstructured.NestedFieldNoCopy(u.Object, "spec", "template", "spec", "containers")
	return hasContainers || u.GroupVersionKind().GroupKind() == machineKind()
}

// decodeOtherWorkload sets Value for a workload of another project. Only that project knows the kind's fields,
// so unknown fields pass.
func (o *Object) decodeOtherWorkload() {
	value := new(otherWorkload)
	if !o.decodeInto(value) {
		return
	}
	if o.Kind.GroupKind() == machineKind() {
		var networks machineNetworks
		if !o.decodeInto(&networks) {
			return
		}
		networks.addToLauncher(&value.Spec.Template)
	}
	o.Value = value
}

// decodeInto decodes the object as the file has it. It records a fault and returns false if that fails.
func (o *Object) decodeInto(value any, options ...json.Options) bool {
	text, err := o.JSON()
	if err == nil {
		err = json.Unmarshal(text, value, options...)
	}
	if wrong, ok := errors.AsType[*json.SemanticError](err); ok {
		o.Refuse("%s: %s", strings.Join(slices.Collect(wrong.JSONPointer.Tokens()), "."), describeFieldFault(wrong))
	} else if err != nil {
		o.Refuse("%v", err)
	}
	return err == nil
}

func describeFieldFault(wrong *json.SemanticError) string {
	switch kind := wrong.GoType.Kind(); {
	case errors.Is(wrong, json.ErrUnknownName):
		return "unknown field: check its spelling, its case and its indentation"
	case kind == reflect.Int, kind == reflect.Int32, kind == reflect.Int64:
		return fmt.Sprintf("want a whole number of at most %d bits, without quotes", wrong.GoType.Bits())
	case wrong.Err != nil:
		return wrong.Err.Error()
	case kind == reflect.Bool:
		return "want true or false, without quotes"
	case kind == reflect.String:
		return "want text, in quotes"
	case kind == reflect.Slice:
		return "want a list"
	}
	return "want fields with values"
}

// JSON returns the object as the file has it.
func (o *Object) JSON() ([]byte, error) { return json.Marshal(o.fields, json.Deterministic(true)) }

// Unstructured returns a copy of the object as the cluster would store it. Of a kind whose schema this package
// does not know, that is the object as the file has it.
func (o *Object) Unstructured() (*unstructured.Unstructured, error) {
	if o.Kind.Resource == "" {
		return &unstructured.Unstructured{Object: runtime.DeepCopyJSON(o.fields)}, nil
	}
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o.Value)
	return &unstructured.Unstructured{Object: fields}, err
}
