// Package compat names the releases that this tree has to stay compatible with. The Makefile and tools/checks.sh
// read the same file.
package compat

import (
	_ "embed"
	"strings"
)

//go:embed releases.txt
var releases string

// All returns the commits or tags of all releases, the oldest first. What each has stored has to open.
func All() []string { return strings.Fields(releases) }

// Last returns the newest release. It is the only one whose programs and chart have to work beside this tree's.
func Last() string { return All()[len(All())-1] }
