// Command reference writes the manual's pages about settings and API, from the comments of
// the chart's values and from the descriptions of the CustomResourceDefinitions:
//
//	reference charts/holdfast/values.yaml crds/yaml docs
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v3"
)

func main() {
	if len(os.Args) != 4 {
		fmt.Fprintln(os.Stderr, "usage: reference VALUES CRDS PAGES")
		os.Exit(2)
	}
	if err := write(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, "reference:", err)
		os.Exit(1)
	}
}

// write writes both pages into a directory.
func write(values, crds, pages string) error {
	file, err := document(values)
	if err != nil {
		return err
	}
	api := apiPage{listed: map[string]string{}}
	api.WriteString("# API\n\n`kubectl explain` shows the same in a cluster.\n")
	for _, name := range []string{
		"spiderpool.spidernet.io_spiderippools", "spiderpool.spidernet.io_spidersubnets", "spiderpool.spidernet.io_spiderreservedips", "spiderpool.spidernet.io_spidercoordinators",
		"spiderpool.spidernet.io_spidermultusconfigs", "spiderpool.spidernet.io_spiderendpoints", "holdfast.dev_ipblocks", "holdfast.dev_addresssets", "holdfast.dev_nodereports",
	} {
		crd, err := document(filepath.Join(crds, name+".yaml"))
		if err != nil {
			return err
		}
		api.kind(crd)
	}
	return errors.Join(
		os.WriteFile(filepath.Join(pages, "settings.md"), []byte(settings(file)), 0o644),
		os.WriteFile(filepath.Join(pages, "api.md"), []byte(api.String()), 0o644))
}

// document returns the mapping of a file with one YAML document.
func document(path string) (*yaml.Node, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var node yaml.Node
	if err := yaml.Unmarshal(text, &node); err != nil || len(node.Content) != 1 {
		return nil, fmt.Errorf("%s is not one YAML document: %w", path, err)
	}
	return node.Content[0], nil
}

// pairs calls f for each key of a mapping.
func pairs(mapping *yaml.Node, f func(key, value *yaml.Node)) {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		f(mapping.Content[i], mapping.Content[i+1])
	}
}

// at returns the node at a path of keys, or an empty one.
func at(node *yaml.Node, path ...string) *yaml.Node {
	for _, key := range path {
		next := &yaml.Node{}
		pairs(node, func(k, v *yaml.Node) {
			if k.Value == key {
				next = v
			}
		})
		node = next
	}
	return node
}

// cell formats text for a table cell.
func cell(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	return strings.NewReplacer("|", `\|`, "<", "&lt;").Replace(text)
}

// code formats text as Markdown code. Empty text stays empty.
func code(text string) string {
	if text == "" {
		return ""
	}
	return "`" + strings.ReplaceAll(text, "|", `\|`) + "`"
}
