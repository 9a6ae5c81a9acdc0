package memapi

import (
	"fmt"
	"io/fs"

	"k8s.io/apimachinery/pkg/api/validation"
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

// decode returns the object in a JSON text, with the defaults of its schema.
func (r *resource) decode(text []byte) (Object, error) {
	if r.schema != nil {
		var fields any
		if err := utiljson.Unmarshal(text, &fields); err != nil {
			return nil, err
		}
		if addDefaults(fields, r.schema) {
			text = encode(fields)
		}
	}
	o := clone(r.Empty)
	err := utiljson.Unmarshal(text, o)
	o.GetObjectKind().SetGroupVersionKind(r.GroupVersionKind())
	return o, err
}

func addDefaults(value any, of *spec.Schema) (added bool) {
	switch value := value.(type) {
	case map[string]any:
		for name, property := range of.Properties {
			if value[name] == nil && property.Default != nil {
				value[name], added = runtime.DeepCopyJSONValue(property.Default), true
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

// check returns the reasons for which an object is invalid. was is nil for a new object.
func (r *resource) check(was, is Object) field.ErrorList {
	metadata := field.NewPath("metadata")
	errs := validation.ValidateObjectMetaAccessor(is, is.GetNamespace() != "", validation.NameIsDNSSubdomain, metadata)
	if was != nil {
		errs = append(errs, validation.ValidateObjectMetaAccessorUpdate(is, was, metadata)...)
	}
	if r.schema == nil {
		return errs
	}
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(is)
	if err == nil {
		err = validate.NewSchemaValidator(r.schema, nil, "", strfmt.Default).Validate(fields).AsError()
	}
	if err != nil {
		errs = append(errs, field.Invalid(nil, field.OmitValueType{}, err.Error()))
	}
	return errs
}
