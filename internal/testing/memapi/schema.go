package memapi

import (
	"fmt"
	"io/fs"
	"maps"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	utiljson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/kube-openapi/pkg/validation/spec"
	"k8s.io/kube-openapi/pkg/validation/strfmt"
	"k8s.io/kube-openapi/pkg/validation/validate"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds"
)

// Schemas are the schemas of Holdfast's CRDs, by resource. Several servers may share them.
type Schemas map[string]*spec.Schema

// LoadSchemas reads the schemas.
func LoadSchemas() (Schemas, error) {
	files, err := fs.Glob(crds.YAML(), "yaml/*.yaml")
	if err != nil {
		return nil, err
	}
	schemas := Schemas{}
	for _, file := range files {
		var definition struct {
			Spec struct {
				Names    struct{ Plural string }
				Versions []struct {
					Schema struct{ OpenAPIV3Schema *spec.Schema }
				}
			}
		}
		text, err := fs.ReadFile(crds.YAML(), file)
		if err == nil {
			err = yaml.Unmarshal(text, &definition)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		schemas[definition.Spec.Names.Plural] = definition.Spec.Versions[0].Schema.OpenAPIV3Schema
	}
	return schemas, nil
}

// decode returns the object in a JSON text with the defaults of its schema, and the faults of the part that a write of
// the subresource changes. The schema judges the text, because a Go type hides which fields are missing.
func (r *resource) decode(text []byte, subresource string) (o Object, faults field.ErrorList, err error) {
	if r.schema != nil {
		var fields map[string]any
		if err := utiljson.Unmarshal(text, &fields); err != nil {
			return nil, nil, err
		}
		if addDefaults(fields, r.schema) {
			text = encode(fields)
		}
		faults = r.check(fields, subresource)
	}
	o = clone(r.Empty)
	if err = utiljson.Unmarshal(text, o); err != nil && len(faults) > 0 {
		err = apierrors.NewInvalid(r.GroupVersionKind().GroupKind(), o.GetName(), faults)
	}
	o.GetObjectKind().SetGroupVersionKind(r.GroupVersionKind())
	return o, faults, err
}

// addDefaults sets the missing fields that have a default. A field that is null counts as missing.
func addDefaults(value any, of *spec.Schema) (added bool) {
	switch value := value.(type) {
	case map[string]any:
		for name, property := range of.Properties {
			if value[name] == nil && property.Default != nil {
				value[name], added = runtime.DeepCopyJSONValue(property.Default), true
			}
			if value[name] == nil {
				delete(value, name)
			}
			added = addDefaults(value[name], &property) || added
		}
	case []any:
		for i := 0; i < len(value) && of.Items != nil; i++ {
			added = addDefaults(value[i], of.Items.Schema) || added
		}
	}
	return added
}

func (r *resource) check(fields map[string]any, subresource string) field.ErrorList {
	written, of := any(fields), r.schema
	if subresource != "" {
		written, of = fields[subresource], new(of.Properties[subresource])
	} else if r.HasStatus {
		delete(fields, "status")
	}
	if written == nil {
		return nil
	}
	if err := validate.NewSchemaValidator(of, nil, subresource, strfmt.Default).Validate(written).AsError(); err != nil {
		return field.ErrorList{field.Invalid(nil, field.OmitValueType{}, err.Error())}
	}
	return findDuplicates(written, of, nil)
}

// findDuplicates returns the items that repeat a key in their list. The value has the types that its schema demands.
func findDuplicates(value any, of *spec.Schema, path *field.Path) (faults field.ErrorList) {
	switch value := value.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(value)) {
			if property, ok := of.Properties[name]; ok {
				faults = append(faults, findDuplicates(value[name], &property, path.Child(name))...)
			}
		}
	case []any:
		names, isKeyed := of.Extensions.GetStringSlice("x-kubernetes-list-map-keys")
		seen := map[string]bool{}
		for i := 0; isKeyed && i < len(value); i++ {
			key := ""
			for _, name := range names {
				key += string(encode(value[i].(map[string]any)[name]))
			}
			if seen[key] {
				faults = append(faults, field.Duplicate(path.Index(i), key))
			}
			seen[key] = true
		}
	}
	return faults
}
