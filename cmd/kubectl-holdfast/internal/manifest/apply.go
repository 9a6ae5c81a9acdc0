package manifest

import (
	"encoding/json"
	"maps"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/jsonmergepatch"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
)

// CreationRequest returns the body of the request that creates the object. The request's URL decides the
// namespace.
func (o *Object) CreationRequest() ([]byte, error) {
	return o.marshalWithoutMetadata("namespace", "managedFields", "resourceVersion", "uid")
}

// marshalWithoutMetadata returns the file's object without its status and without some fields of its metadata.
func (o *Object) marshalWithoutMetadata(names ...string) ([]byte, error) {
	fields := maps.Clone(o.fields)
	delete(fields, "status")
	if metadata, ok := fields["metadata"].(map[string]any); ok {
		metadata = maps.Clone(metadata)
		for _, name := range names {
			delete(metadata, name)
		}
		fields["metadata"] = metadata
	}
	return json.Marshal(fields)
}

// MergeInto applies the file's object to the stored one, as `kubectl apply` does: a field that the file no
// longer has is removed, and a field that someone else has set stays. It sets Stored and Value, and returns the
// patch for the API server.
func (o *Object) MergeInto(stored []byte) (types.PatchType, []byte, error) {
	o.Stored = o.Kind.newValue()
	if err := json.Unmarshal(stored, o.Stored); err != nil {
		return "", nil, err
	}
	previous, err := o.previouslyApplied(stored)
	if err != nil {
		return "", nil, err
	}
	wanted, err := o.marshalWithoutMetadata("namespace", "managedFields", "creationTimestamp")
	if err != nil {
		return "", nil, err
	}
	mergeKeys, err := strategicpatch.NewPatchMetaFromStruct(o.Stored)
	if err != nil {
		return "", nil, err
	}
	var patch []byte
	patchType := types.StrategicMergePatchType
	if o.Kind.IsCustom() {
		patchType = types.MergePatchType
		patch, err = jsonmergepatch.CreateThreeWayJSONMergePatch(previous, wanted, stored)
	} else {
		patch, err = strategicpatch.CreateThreeWayMergePatch(previous, wanted, stored, mergeKeys, true)
	}
	if err != nil {
		return "", nil, err
	}
	merged, err := strategicpatch.StrategicMergePatchUsingLookupPatchMeta(stored, patch, mergeKeys)
	if err != nil {
		return "", nil, err
	}
	return patchType, patch, o.Adopt(merged)
}

// previouslyApplied returns the fields of the stored object that earlier files have set. Only `kubectl apply`
// records them. For an object from Helm or another tool, the whole spec or pod template counts.
func (o *Object) previouslyApplied(stored []byte) ([]byte, error) {
	if text := o.Stored.GetAnnotations()[corev1.LastAppliedConfigAnnotation]; text != "" {
		previous := Object{}
		if json.Unmarshal([]byte(text), &previous.fields) == nil && previous.fields != nil {
			return previous.marshalWithoutMetadata("namespace", "managedFields", "creationTimestamp", "resourceVersion", "uid")
		}
	}
	var fields map[string]any
	if err := json.Unmarshal(stored, &fields); err != nil {
		return nil, err
	}
	previous, path := map[string]any{}, o.Kind.replacedPath
	if part, ok, _ := unstructured.NestedFieldNoCopy(fields, path...); ok && len(path) > 0 {
		if err := unstructured.SetNestedField(previous, part, path...); err != nil {
			return nil, err
		}
	}
	return json.Marshal(previous)
}

// Adopt replaces Value with another version of the object, such as the result of a dry run.
func (o *Object) Adopt(text []byte) error {
	value := o.Kind.newValue()
	if err := json.Unmarshal(text, value); err != nil {
		return err
	}
	value.SetName(o.Name) // A dry run invents a name for an object with generateName.
	value.SetNamespace(o.Namespace)
	o.Value = value
	return nil
}
