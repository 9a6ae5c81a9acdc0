package takeover

import (
	"fmt"
	"io/fs"
	"maps"
	"reflect"
	"slices"

	// This package decodes numbers into the same Go types as the dynamic client does.
	"k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds"
)

// definitionSpec holds the parts of a CustomResourceDefinition's spec that say what its objects can hold.
type definitionSpec struct {
	Group string `json:"group"`
	Names struct {
		Kind   string `json:"kind"`
		Plural string `json:"plural"`
	} `json:"names"`
	Versions []definitionVersion `json:"versions"`
}

type definitionVersion struct {
	Name   string `json:"name"`
	Served bool   `json:"served"`
	Schema struct {
		Root fieldSchema `json:"openAPIV3Schema"`
	} `json:"schema"`
}

// fieldSchema is the structural schema of a field. The zero value knows no field below it.
type fieldSchema struct {
	Properties map[string]fieldSchema `json:"properties"`
	Items      *fieldSchema           `json:"items"`
	// MapValues is a schema or a boolean.
	MapValues    any   `json:"additionalProperties"`
	KeepsUnknown bool  `json:"x-kubernetes-preserve-unknown-fields"`
	Default      any   `json:"default"`
	Enum         []any `json:"enum"`
}

// convert decodes a JSON value into a type.
func convert[T any](value any) (into T, err error) {
	text, err := json.Marshal(value)
	if err == nil {
		err = json.Unmarshal(text, &into)
	}
	return into, err
}

// shippedCRD is one of Holdfast's CustomResourceDefinitions. Each has one version.
type shippedCRD struct {
	crd
	text    []byte
	version definitionVersion
}

func shippedCRDs() (map[string]shippedCRD, error) {
	paths, err := fs.Glob(crds.YAML(), "yaml/*.yaml")
	if err != nil {
		return nil, err
	}
	all := map[string]shippedCRD{}
	for _, path := range paths {
		d, err := readShippedCRD(path)
		if err != nil {
			return nil, fmt.Errorf("read Holdfast's %s: %w", path, err)
		}
		all[d.Name] = d
	}
	return all, nil
}

func readShippedCRD(path string) (d shippedCRD, err error) {
	if d.text, err = fs.ReadFile(crds.YAML(), path); err != nil {
		return d, err
	}
	plain, err := yaml.YAMLToJSON(d.text)
	if err != nil {
		return d, err
	}
	if err := json.Unmarshal(plain, &d.crd); err != nil {
		return d, err
	}
	spec, err := convert[definitionSpec](d.Spec)
	if err != nil {
		return d, err
	}
	d.version = spec.Versions[0]
	return d, nil
}

// child returns the schema of an object's field or of a map's value. isKnown is false if the schema has none.
func (s *fieldSchema) child(name string) (child fieldSchema, isKnown bool) {
	if child, ok := s.Properties[name]; ok {
		return child, true
	}
	child, _ = convert[fieldSchema](s.MapValues) // A boolean stands for a schema without fields.
	return child, s.MapValues != nil
}

func (s *fieldSchema) item() fieldSchema {
	if s.Items == nil {
		return fieldSchema{KeepsUnknown: s.KeepsUnknown}
	}
	return *s.Items
}

// isDefault reports whether the API server would fill in exactly this value if the field were missing.
func (s *fieldSchema) isDefault(value any) bool {
	fields, isObject := value.(map[string]any)
	defaults, hasObject := s.Default.(map[string]any)
	if !isObject || !hasObject {
		return s.Default != nil && reflect.DeepEqual(value, s.Default)
	}
	for name, of := range fields {
		child, _ := s.child(name)
		if listed, ok := defaults[name]; ok {
			child.Default = listed
		}
		if !child.isDefault(of) {
			return false
		}
	}
	return containsJSON(fields, defaults)
}

// mismatch is a part of an object that a schema does not know.
type mismatch struct {
	path  string
	value any
	// allowed is set if the schema has the field, and lists other values for it. Otherwise the API server would
	// prune the field.
	allowed []any
	// isDefault is set if the installed schema has put the value there.
	isDefault bool
}

// findMismatches compares an object, which the installed schema describes, with the next schema. It follows the rules
// of the API server's pruning, and so names only the topmost unknown field.
func findMismatches(object map[string]any, installed, next fieldSchema) []mismatch {
	content := maps.Clone(object)
	for _, name := range []string{"apiVersion", "kind", "metadata"} {
		delete(content, name)
	}
	return appendMismatches(nil, nil, content, installed, next)
}

func appendMismatches(found []mismatch, path *field.Path, value any, installed, next fieldSchema) []mismatch {
	switch value := value.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(value)) {
			before, _ := installed.child(name)
			if after, isKnown := next.child(name); isKnown {
				found = appendMismatches(found, path.Child(name), value[name], before, after)
			} else if !next.KeepsUnknown {
				found = append(found, mismatch{path: path.Child(name).String(), value: value[name], isDefault: before.isDefault(value[name])})
			}
		}
	case []any:
		for i, item := range value {
			found = appendMismatches(found, path.Index(i), item, installed.item(), next.item())
		}
	case string:
		if len(next.Enum) > 0 && value != "" && !slices.Contains(next.Enum, any(value)) {
			found = append(found, mismatch{path: path.String(), value: value, allowed: next.Enum})
		}
	}
	return found
}
