package install

import (
	"fmt"

	"sigs.k8s.io/yaml"
)

// definition has the parts of a CustomResourceDefinition that tell what its objects can say.
type definition struct {
	Spec struct {
		Versions []struct {
			Name   string
			Schema struct {
				OpenAPIV3Schema schema
			}
		}
	}
}

type schema struct {
	Properties map[string]schema
	Items      *schema
	Enum       []any
}

// extends reports whether a CustomResourceDefinition has all versions, fields and enumerated words of
// another one, and more. So a definition of a later release extends that of an earlier one.
func extends(stored, other []byte) (bool, error) {
	has, err := contents(stored)
	if err != nil {
		return false, err
	}
	wanted, err := contents(other)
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

// contents returns the path of each version, field and word.
func contents(text []byte) (map[string]bool, error) {
	var d definition
	if err := yaml.Unmarshal(text, &d); err != nil {
		return nil, fmt.Errorf("read a CustomResourceDefinition: %w", err)
	}
	paths := map[string]bool{}
	for _, version := range d.Spec.Versions {
		version.Schema.OpenAPIV3Schema.add(paths, version.Name)
	}
	return paths, nil
}

func (s *schema) add(paths map[string]bool, path string) {
	paths[path] = true
	for name, field := range s.Properties {
		field.add(paths, path+"."+name)
	}
	if s.Items != nil {
		s.Items.add(paths, path+"[]")
	}
	for _, value := range s.Enum {
		if word, ok := value.(string); ok { // some generators list true and false, too
			paths[path+"="+word] = true
		}
	}
}
