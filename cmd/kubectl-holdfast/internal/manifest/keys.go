package manifest

import (
	yamlnodes "go.yaml.in/yaml/v3"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// maxFaultsPerObject limits how many repeated, unknown or mistyped fields are reported for one object.
const maxFaultsPerObject = 10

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
