package takeover

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/charts"
)

// helmValues is a decoded values file.
type helmValues map[string]any

func decodeValues(file []byte) (values helmValues, err error) {
	if err := yaml.Unmarshal(file, &values); err != nil {
		return nil, fmt.Errorf("read the values: %w", err)
	}
	return values, nil
}

// at returns the value at a dotted path, or nil.
func (v helmValues) at(path string) any {
	value, _, _ := unstructured.NestedFieldNoCopy(v, strings.Split(path, ".")...)
	return value
}

// helmValueRules describes how Holdfast's chart treats the Helm values of Spiderpool's chart.
type helmValueRules struct {
	schema helmValueSchema
	// These maps list the Helm values that Holdfast's chart ignores, refuses or treats differently. Each maps
	// the dotted path of a value to advice for the user. An entry also covers all values below its path.
	Ignored, Refused, Differs map[string]string
	// AlwaysOn lists the ignored values that make a difference when they are false, too.
	AlwaysOn []string
}

// helmValueSchema is the part of a JSON schema that lists the allowed Helm values.
type helmValueSchema struct {
	Properties           map[string]helmValueSchema
	AdditionalProperties any
}

func (s helmValueSchema) allowsPath(path []string) bool {
	if len(path) == 0 {
		return true
	}
	if below, ok := s.Properties[path[0]]; ok {
		return below.allowsPath(path[1:])
	}
	return s.AdditionalProperties != false
}

// readChartFile decodes a YAML or JSON file of Holdfast's chart.
func readChartFile(name string, into any) error {
	text, err := charts.Holdfast().ReadFile("holdfast/" + name)
	if err == nil {
		err = yaml.Unmarshal(text, into)
	}
	if err != nil {
		return fmt.Errorf("read %s of the chart: %w", name, err)
	}
	return nil
}

// reviewValue returns how Holdfast's chart treats a Helm value that was written for Spiderpool's chart. If
// the value does not work as before, advice says what to write instead.
func (c *helmValueRules) reviewValue(path []string, value any) (result FindingCategory, advice string) {
	name := strings.Join(path, ".")
	switch {
	case !c.schema.allowsPath(path):
		return FindingNeedsAction, "remove it: the chart has no such value"
	case name == "ipam.gc.enabled" && value == false:
		return FindingNeedsAction, "set it to true, or addresses would leak permanently"
	case isEmptyHelmValue(value) && !slices.Contains(c.AlwaysOn, name):
		return FindingWorksAsBefore, ""
	}
	for _, section := range []struct {
		result  FindingCategory
		entries map[string]string
	}{{FindingNeedsAction, c.Refused}, {FindingWorksDifferently, c.Ignored}, {FindingWorksDifferently, c.Differs}} {
		for i := range path {
			if advice, ok := section.entries[strings.Join(path[:i+1], ".")]; ok {
				return section.result, advice
			}
		}
	}
	return FindingWorksAsBefore, ""
}

// isEmptyHelmValue reports whether a Helm value is null, false, zero or empty. Helm's templates treat such
// values as unset too.
func isEmptyHelmValue(v any) bool {
	switch v := v.(type) {
	case []any:
		return len(v) == 0
	case map[string]any:
		return len(v) == 0
	}
	return v == nil || v == false || v == "" || v == 0.0
}

// ReviewHelmValues returns the consequences of installing Holdfast's chart with a YAML values file that was
// written for Spiderpool's chart.
func ReviewHelmValues(text []byte) ([]Finding, error) {
	file, err := decodeValues(text)
	if err != nil {
		return nil, err
	}
	var rules helmValueRules
	if err := cmp.Or(readChartFile("values.schema.json", &rules.schema), readChartFile("spiderpool-values.yaml", &rules)); err != nil {
		return nil, err
	}
	var found []Finding
	kept := 0
	forEachLeafValue(file, nil, func(path []string, value any) {
		result, instead := rules.reviewValue(path, value)
		if result == FindingWorksAsBefore {
			kept++
			return
		}
		found = append(found, Finding{result, "values", strings.Join(path, "."), instead})
	})
	return append(found, Finding{FindingWorksAsBefore, "values", "", fmt.Sprintf("%d mean the same to Holdfast's chart", kept)}), nil
}

// forEachLeafValue calls f for each leaf of a tree of maps, in the order of their paths. An empty map is a leaf.
func forEachLeafValue(tree map[string]any, prefix []string, f func(path []string, value any)) {
	for _, key := range slices.Sorted(maps.Keys(tree)) {
		path := append(slices.Clip(prefix), key)
		if below, ok := tree[key].(map[string]any); ok && len(below) > 0 {
			forEachLeafValue(below, path, f)
			continue
		}
		f(path, tree[key])
	}
}
