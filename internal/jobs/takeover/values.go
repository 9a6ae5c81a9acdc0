package takeover

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/charts"
)

// chart is what Holdfast's chart makes of the values of Spiderpool's.
type chart struct {
	schema valueSchema
	// By path, each for all values below it, with what to write instead.
	Ignored, Refused, Differs map[string]string
}

// valueSchema is the part of a JSON schema that says which values there are.
type valueSchema struct {
	Properties           map[string]valueSchema
	AdditionalProperties any
}

// has reports whether the schema knows the value at a path.
func (s valueSchema) has(path []string) bool {
	if len(path) == 0 {
		return true
	}
	if below, ok := s.Properties[path[0]]; ok {
		return below.has(path[1:])
	}
	return s.AdditionalProperties != false
}

func readChart() (*chart, error) {
	c := &chart{}
	for file, into := range map[string]any{"values.schema.json": &c.schema, "spiderpool-values.yaml": c} {
		text, err := charts.Holdfast().ReadFile("holdfast/" + file)
		if err == nil {
			err = yaml.Unmarshal(text, into)
		}
		if err != nil {
			return nil, fmt.Errorf("read %s of the chart: %w", file, err)
		}
	}
	return c, nil
}

// review returns what becomes of a value, and what to write instead unless it stays.
func (c *chart) review(path []string, is any) (result Result, instead string) {
	name := strings.Join(path, ".")
	switch {
	case !c.schema.has(path):
		return Needed, "remove it: the chart has no such value"
	case name == "ipam.gc.enabled" && is == false:
		return Needed, "set it to true, or addresses would leak permanently"
	case isEmpty(is):
		return Stays, ""
	}
	for _, section := range []struct {
		result  Result
		entries map[string]string
	}{{Needed, c.Refused}, {Differs, c.Ignored}, {Differs, c.Differs}} {
		for i := range path {
			if instead, ok := section.entries[strings.Join(path[:i+1], ".")]; ok {
				return section.result, instead
			}
		}
	}
	return Stays, ""
}

// isEmpty reports whether a value asks for nothing. Templates of Helm have the same rule.
func isEmpty(v any) bool {
	switch v := v.(type) {
	case []any:
		return len(v) == 0
	case map[string]any:
		return len(v) == 0
	}
	return v == nil || v == false || v == "" || v == 0.0
}

// ReviewValues returns the consequences of giving a values file of Spiderpool's chart, in YAML,
// to Holdfast's.
func ReviewValues(text []byte) ([]Finding, error) {
	var file map[string]any
	if err := yaml.Unmarshal(text, &file); err != nil {
		return nil, fmt.Errorf("read the values: %w", err)
	}
	c, err := readChart()
	if err != nil {
		return nil, err
	}
	var found []Finding
	kept := 0
	leaves(file, nil, func(path []string, is any) {
		result, instead := c.review(path, is)
		if result == Stays {
			kept++
			return
		}
		found = append(found, Finding{result, "values", strings.Join(path, "."), instead})
	})
	return append(found, Finding{Stays, "values", "", fmt.Sprintf("%d mean the same to Holdfast's chart", kept)}), nil
}

// leaves calls f for each value that is no map or an empty one, in the order of their paths.
func leaves(of map[string]any, prefix []string, f func(path []string, is any)) {
	for _, key := range slices.Sorted(maps.Keys(of)) {
		path := append(slices.Clip(prefix), key)
		if below, ok := of[key].(map[string]any); ok && len(below) > 0 {
			leaves(below, path, f)
			continue
		}
		f(path, of[key])
	}
}
