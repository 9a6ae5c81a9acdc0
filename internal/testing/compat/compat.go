// Package compat names the releases that this tree has to stay compatible with. Tests use it, and
// tools/checks.sh reads the same file.
package compat

import (
	_ "embed"
	"slices"
	"strings"
)

//go:embed releases.txt
var releases string

// All returns the commits or tags of all releases, the oldest first.
func All() []string { return strings.Fields(releases) }

// Since returns a release of [All], and the later ones.
func Since(release string) []string { return All()[slices.Index(All(), release):] }
