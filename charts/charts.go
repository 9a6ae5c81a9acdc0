// Package charts has the files of the Helm chart that commands read, too.
package charts

import "embed"

// Holdfast returns the chart's default values in holdfast/values.yaml, their schema in
// holdfast/values.schema.json, and holdfast/spiderpool-values.yaml.
func Holdfast() embed.FS { return files }

// files is a variable only because embed requires one.
//
//go:embed holdfast/values.yaml holdfast/values.schema.json holdfast/spiderpool-values.yaml
var files embed.FS
