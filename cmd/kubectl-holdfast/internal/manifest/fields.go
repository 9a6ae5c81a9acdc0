package manifest

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	yamlnodes "go.yaml.in/yaml/v3"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// maxFaultsPerObject limits how many repeated, unknown or mistyped fields are reported for one object.
const maxFaultsPerObject = 10

// findFieldFaults compares a decoded JSON value with the Go type of its API object. It returns a message for
// each unknown field and each value of the wrong type. A JSON decoder stops at the first wrong type, and names
// neither the index in a list nor the key of an annotation.
func findFieldFaults(path *field.Path, value any, t reflect.Type) (faults []string) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	fields, isMap := value.(map[string]any)
	items, isList := value.([]any)
	_, isText := value.(string)
	decodesItself := reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]())
	switch {
	case value == nil, isText && t.Kind() == reflect.String:
	case isList && t.Kind() == reflect.Slice && !decodesItself:
		for i := 0; i < len(items) && len(faults) < maxFaultsPerObject; i++ {
			faults = append(faults, findFieldFaults(path.Index(i), items[i], t.Elem())...)
		}
	case isMap && t.Kind() == reflect.Map && !decodesItself:
		for _, key := range slices.Sorted(maps.Keys(fields)) {
			faults = append(faults, findFieldFaults(path.Key(key), fields[key], t.Elem())...)
		}
	case isMap && t.Kind() == reflect.Struct && !decodesItself:
		types := fieldTypesByJSONName(t)
		for _, name := range slices.Sorted(maps.Keys(fields)) {
			if fieldType, ok := types[name]; ok {
				faults = append(faults, findFieldFaults(path.Child(name), fields[name], fieldType)...)
			} else {
				faults = append(faults, fmt.Sprintf("%s: %s", path.Child(name), describeUnknownField(name, types)))
			}
		}
	default:
		text, _ := json.Marshal(value) // The value was decoded from JSON.
		err := json.Unmarshal(text, reflect.New(t).Interface())
		if err != nil && decodesItself {
			return []string{fmt.Sprintf("%s: it is %.60s: %v", path, text, err)}
		}
		if err != nil {
			return []string{fmt.Sprintf("%s: it is %.60s: want %s", path, text, describeType(t))}
		}
	}
	return faults[:min(len(faults), maxFaultsPerObject)]
}

// fieldTypesByJSONName returns the types of a struct's fields, including the fields of inlined structs.
func fieldTypesByJSONName(t reflect.Type) map[string]reflect.Type {
	types := map[string]reflect.Type{}
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "" && f.Anonymous {
			maps.Copy(types, fieldTypesByJSONName(f.Type))
		} else if name != "" && name != "-" {
			types[name] = f.Type
		}
	}
	return types
}

func describeUnknownField(name string, known map[string]reflect.Type) string {
	for other := range known {
		if strings.EqualFold(name, other) {
			return "unknown field: write " + other
		}
	}
	return "unknown field: check its spelling and its indentation"
}

func describeType(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Int, reflect.Int32, reflect.Int64:
		return fmt.Sprintf("a whole number of at most %d bits, without quotes", t.Bits())
	case reflect.Bool:
		return "true or false, without quotes"
	case reflect.String:
		return "text, in quotes"
	case reflect.Slice:
		return "a list"
	}
	return "fields with values"
}

// repeatedKeys lists the keys that an object has twice. The conversion to JSON silently keeps the last value.
type repeatedKeys struct {
	paths []string
	// items holds the repeated keys of a list's items by index.
	items map[int]*repeatedKeys
}

func (r *repeatedKeys) ofItem(index int) *repeatedKeys {
	if item := r.items[index]; item != nil {
		return item
	}
	return &repeatedKeys{}
}

// scanKeys finds the repeated keys of a YAML or JSON document. It also returns how many bytes the document's
// aliases add when they are expanded. A document with a syntax error has neither.
func scanKeys(text []byte) (repeated *repeatedKeys, aliasBytes int) {
	repeated = &repeatedKeys{}
	var root yamlnodes.Node
	if yamlnodes.Unmarshal(text, &root) != nil || len(root.Content) == 0 {
		return repeated, 0
	}
	s := keyScanner{anchorSizes: map[*yamlnodes.Node]int{}}
	s.scan(root.Content[0], nil, repeated)
	return repeated, s.aliasBytes
}

// keyScanner visits each node of a document once, without following aliases.
type keyScanner struct {
	anchorSizes map[*yamlnodes.Node]int
	aliasBytes  int
}

// scan records the repeated keys below a node, and returns the node's size with all aliases expanded.
func (s *keyScanner) scan(node *yamlnodes.Node, path *field.Path, repeated *repeatedKeys) (size int) {
	size = len(node.Value) + 1
	switch node.Kind {
	case yamlnodes.AliasNode:
		size = s.anchorSizes[node.Alias]
		s.aliasBytes = min(s.aliasBytes+size, maxBytes)
	case yamlnodes.SequenceNode:
		for i, item := range node.Content {
			size += s.scan(item, path.Index(i), repeated)
		}
	case yamlnodes.MappingNode:
		size += s.scanMapping(node, path, repeated)
	}
	size = min(size, maxBytes)
	if node.Anchor != "" {
		s.anchorSizes[node] = size
	}
	return size
}

func (s *keyScanner) scanMapping(node *yamlnodes.Node, path *field.Path, repeated *repeatedKeys) (size int) {
	seen := map[string]bool{}
	for i := 0; i+1 < len(node.Content); i += 2 {
		key, value := node.Content[i], node.Content[i+1]
		if seen[key.Value] && key.Tag != "!!merge" && len(repeated.paths) < maxFaultsPerObject {
			repeated.paths = append(repeated.paths, path.Child(key.Value).String())
		}
		seen[key.Value] = true
		size += s.scan(key, path, repeated)
		if path != nil || key.Value != "items" || value.Kind != yamlnodes.SequenceNode || value.Anchor != "" {
			size += s.scan(value, path.Child(key.Value), repeated)
			continue
		}
		repeated.items = map[int]*repeatedKeys{}
		for n, item := range value.Content {
			repeated.items[n] = &repeatedKeys{}
			size += s.scan(item, nil, repeated.items[n])
		}
	}
	return size
}
