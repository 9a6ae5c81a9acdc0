package main

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// apiPage is the page about the CustomResourceDefinitions.
type apiPage struct {
	strings.Builder
	// section is the kind that is being written.
	section string
	// listed records where the page already lists a type's fields. The key is the type's properties.
	listed map[string]string
}

// kind writes the section about a CustomResourceDefinition.
func (page *apiPage) kind(crd *yaml.Node) {
	names, version := at(crd, "spec", "names"), at(crd, "spec", "versions").Content[0]
	schema := at(version, "schema", "openAPIV3Schema")
	page.section = at(names, "kind").Value
	fmt.Fprintf(page, "\n## %s\n\n`%s/%s`", page.section, at(crd, "spec", "group").Value, at(version, "name").Value)
	if short := at(names, "shortNames"); len(short.Content) > 0 {
		fmt.Fprintf(page, ", short `%s`", short.Content[0].Value)
	}
	fmt.Fprintf(page, ", %s. %s\n\n| Field | Type | Meaning |\n|---|---|---|\n", map[string]string{"Cluster": "not namespaced", "Namespaced": "namespaced"}[at(crd, "spec", "scope").Value], withoutName(page.section, prose(at(schema, "description").Value)))
	pairs(at(schema, "properties"), func(key, value *yaml.Node) {
		if key.Value == "spec" || key.Value == "status" {
			page.fields(key.Value, value)
		}
	})
}

// fields writes a row for each field below a path. A type that several fields share is listed once. The parts of a
// field without effect, or of the summary for kubectl, are left out.
func (page *apiPage) fields(path string, schema *yaml.Node) {
	if properties := flow(at(schema, "properties")); properties != "" {
		page.listed[properties] = code(path) + " of a " + page.section
	}
	var required []string
	for _, name := range at(schema, "required").Content {
		required = append(required, name.Value)
	}
	pairs(at(schema, "properties"), func(key, value *yaml.Node) {
		path, inner := path+"."+key.Value, value
		if items := at(value, "items"); items.Kind != 0 {
			inner = items
		}
		about := cell(withoutName(key.Value, prose(at(value, "description").Value)))
		if slices.Contains(required, key.Value) {
			about = strings.TrimSpace("Required. " + about)
		}
		if is := at(value, "default"); is.Kind != 0 {
			about = strings.TrimSpace(about + " Default: " + code(flow(is)) + ".")
		}
		first, listed := page.listed[flow(at(inner, "properties"))]
		if listed {
			about += " Fields: see " + strings.TrimSuffix(first, " of a "+page.section) + "."
		}
		fmt.Fprintf(page, "| `%s` | %s | %s |\n", path, typeOf(value), about)
		if !listed && !standard(inner) && !strings.HasPrefix(about, "No effect") && path != "spec.summary" {
			page.fields(path+suffix(value), inner)
		}
	})
}

// standard reports whether a type belongs to Kubernetes, which documents the fields itself.
func standard(schema *yaml.Node) bool {
	return at(schema, "properties", "matchLabels").Kind != 0 || at(schema, "properties", "lastTransitionTime").Kind != 0
}

// suffix returns the path suffix that marks the items of a list.
func suffix(schema *yaml.Node) string {
	if at(schema, "type").Value == "array" {
		return "[]"
	}
	return ""
}

// typeOf returns the type of a field, or its possible values.
func typeOf(schema *yaml.Node) string {
	var values []string
	for _, v := range at(schema, "enum").Content {
		values = append(values, code(v.Value))
	}
	switch {
	case len(values) > 0:
		return strings.Join(values, ", ")
	case at(schema, "items").Kind != 0:
		items := typeOf(at(schema, "items"))
		if !strings.Contains(items, "`") {
			items += "s"
		}
		return "list of " + items
	case at(schema, "properties", "matchLabels").Kind != 0:
		return "label selector"
	}
	return at(schema, "type").Value
}

// prose returns a description on one line.
func prose(text string) string { return strings.Join(strings.Fields(text), " ") }

// withoutName returns a description without the name with which Go's comments begin, and without a following "is" or "has".
func withoutName(name, text string) string {
	first, rest, _ := strings.Cut(text, " ")
	if !strings.EqualFold(first, name) || rest == "" {
		return text
	}
	if verb, complement, _ := strings.Cut(rest, " "); slices.Contains([]string{"is", "are", "has"}, verb) && complement != "" {
		rest = complement
	}
	if word, _, _ := strings.Cut(rest, " "); slices.Contains([]string{"true", "manual"}, word) {
		return rest // This is a value.
	}
	return strings.ToUpper(rest[:1]) + rest[1:]
}
