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

// isStrictSuperset reports whether the stored CustomResourceDefinition has all versions, fields and enum
// values of the other one, and more. This is how a later release's CRD is recognized.
func isStrictSuperset(stored, other []byte) (bool, error) {
	has, err := schemaPaths(stored)
	if err != nil {
		return false, err
	}
	wanted, err := schemaPaths(other)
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

// schemaPaths returns a path for each version, field and enum value of a CustomResourceDefinition.
func schemaPaths(text []byte) (map[string]bool, error) {
	var d crdSchemas
	if err := yaml.Unmarshal(text, &d); err != nil {
		return nil, fmt.Errorf("read a CustomResourceDefinition: %w", err)
	}
	paths := map[string]bool{}
	for _, version := range d.Spec.Versions {
		version.Schema.OpenAPIV3Schema.collectPaths(paths, version.Name)
	}
	return paths, nil
}

func (s *openAPISchema) collectPaths(paths map[string]bool, path string) {
	paths[path] = true
	for name, field := range s.Properties {
		field.collectPaths(paths, path+"."+name)
	}
	if s.Items != nil {
		s.Items.collectPaths(paths, path+"[]")
	}
	for _, value := range s.Enum {
		if word, ok := value.(string); ok { // Some generators also list true and false.
			paths[path+"="+word] = true
		}
	}
}
