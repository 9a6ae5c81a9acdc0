package install

import (
	"fmt"

	"sigs.k8s.io/yaml"
)

// crdSchemas holds the parts of a CustomResourceDefinition that list its versions and their schemas.
type crdSchemas struct {
	Spec struct {
		Versions []struct {
			Name   string
			Schema struct {
				OpenAPIV3Schema openAPISchema
			}
		}
	}
}

type openAPISchema struct {
	Properties map[string]openAPISchema
	Items      *openAPISchema
	Enum       []any
}

// isStrictSchemaSuperset reports whether storedCRD has all versions, fields and enum values of otherCRD, and at
// least one more. Such a CRD is taken to come from a later Holdfast release.
func isStrictSchemaSuperset(storedCRD, otherCRD []byte) (bool, error) {
	has, err := crdFieldPaths(storedCRD)
	if err != nil {
		return false, err
	}
	wanted, err := crdFieldPaths(otherCRD)
	if err != nil {
		return false, err
	}
	for path := range wanted {
		if !has[path] {
			return false, nil
		}
	}
	return len(has) > len(wanted), nil
}

// crdFieldPaths returns the versions, fields and enum values of a CustomResourceDefinition as a set of paths
// such as "v2beta1.spec.subnet".
func crdFieldPaths(text []byte) (map[string]bool, error) {
	var d crdSchemas
	if err := yaml.Unmarshal(text, &d); err != nil {
		return nil, fmt.Errorf("read a CustomResourceDefinition: %w", err)
	}
	paths := map[string]bool{}
	for _, version := range d.Spec.Versions {
		version.Schema.OpenAPIV3Schema.collectFieldPaths(paths, version.Name)
	}
	return paths, nil
}

func (s *openAPISchema) collectFieldPaths(paths map[string]bool, path string) {
	paths[path] = true
	for name, field := range s.Properties {
		field.collectFieldPaths(paths, path+"."+name)
	}
	if s.Items != nil {
		s.Items.collectFieldPaths(paths, path+"[]")
	}
	for _, value := range s.Enum {
		if word, ok := value.(string); ok { // Some generators also list true and false.
			paths[path+"="+word] = true
		}
	}
}
