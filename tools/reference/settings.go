package main

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"
)

// settings returns the page about the chart's values.
func settings(values *yaml.Node) string {
	var page strings.Builder
	page.WriteString("# Settings\n\nThese are the values of the Helm chart. Values that Spiderpool also has use the same names. Unknown values are refused, except below `global`, where only likely typos are.\n")
	pairs(values, func(key, value *yaml.Node) {
		fmt.Fprintf(&page, "\n## %s\n\n", key.Value)
		about, isGroup := comment(key), hasCommentedValues(value)
		if isGroup && about != "" {
			fmt.Fprintf(&page, "%s\n\n", strings.Join(strings.Fields(about), " "))
		}
		page.WriteString("| Value | Default | Meaning |\n|---|---|---|\n")
		if isGroup {
			rows(&page, key.Value, value)
		} else {
			row(&page, key.Value, value, about)
		}
	})
	return page.String()
}

// comment returns the comment above a key, without comment markers. A comment that an empty line separates
// from the key describes more than that key.
func comment(key *yaml.Node) string {
	paragraphs := strings.Split(key.HeadComment, "\n\n")
	var lines []string
	for line := range strings.Lines(paragraphs[len(paragraphs)-1]) {
		lines = append(lines, strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(line), "#")))
	}
	return strings.Join(lines, "\n")
}

// hasCommentedValues reports whether a value is a mapping with a comment on any key below it.
func hasCommentedValues(value *yaml.Node) (found bool) {
	if value.Kind == yaml.MappingNode {
		pairs(value, func(key, below *yaml.Node) { found = found || comment(key) != "" || hasCommentedValues(below) })
	}
	return found
}

// rows writes a row for each value below a path. A comment about a group of values has a row of
// its own. A mapping without comments inside, such as a container's resources, counts as one value.
func rows(page *strings.Builder, path string, group *yaml.Node) {
	pairs(group, func(key, value *yaml.Node) {
		path, about := path+"."+key.Value, comment(key)
		if !hasCommentedValues(value) {
			row(page, path, value, about)
			return
		}
		if about != "" {
			fmt.Fprintf(page, "| `%s` | | %s |\n", path, cell(about))
		}
		rows(page, path, value)
	})
}

func row(page *strings.Builder, path string, value *yaml.Node, about string) {
	fmt.Fprintf(page, "| `%s` | %s | %s |\n", path, code(flow(value)), cell(about))
}

// flow returns a value on one line.
func flow(value *yaml.Node) string {
	switch value.Kind {
	case yaml.SequenceNode:
		var items []string
		for _, item := range value.Content {
			items = append(items, flow(item))
		}
		return "[" + strings.Join(items, ", ") + "]"
	case yaml.MappingNode:
		var items []string
		pairs(value, func(k, v *yaml.Node) { items = append(items, k.Value+": "+flow(v)) })
		return "{" + strings.Join(items, ", ") + "}"
	}
	return value.Value
}
