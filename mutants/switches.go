package main

import (
	"fmt"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"slices"
	"strings"
)

const (
	// switchWord stands in a patch for the condition that its bug is switched on.
	switchWord = "PLANTED"
	// switchVariable has the name of the bug that is switched on.
	switchVariable = "HOLDFAST_BUG"
	// reachedLine is printed when a run first comes to that bug.
	reachedLine = "the planted bug is reached"
)

// switchSource is added to each package with a bug. The built-in println takes no lock of package os, and lets no other
// goroutine run.
const switchSource = `package %s

import "os"

var plantedBugName, plantedBugWasReached = os.Getenv(%q), false

func isBugPlanted(name string) bool {
	if name == plantedBugName && !plantedBugWasReached {
		plantedBugWasReached = true
		println(%q)
	}
	return name == plantedBugName
}
`

// applyWithSwitches returns the files of a tree that has all the bugs, each behind its switch.
func applyWithSwitches(tree string, mutants []mutant) (map[string]string, error) {
	texts := map[string]string{}
	for _, m := range mutants {
		m.edits = slices.Clone(m.edits)
		for i, e := range m.edits {
			if !strings.Contains(e.new, switchWord) {
				return nil, fmt.Errorf("%s has a hunk without %s, which would change the runs of all other bugs", m.path, switchWord)
			}
			m.edits[i].new = strings.ReplaceAll(e.new, switchWord, fmt.Sprintf("isBugPlanted(%q)", m.name))
		}
		if err := m.apply(tree, texts); err != nil {
			return nil, err
		}
	}
	for file, text := range maps.Clone(texts) {
		parsed, err := parser.ParseFile(token.NewFileSet(), file, text, parser.SkipObjectResolution)
		if err != nil {
			return nil, fmt.Errorf("with the bugs planted: %w", err)
		}
		texts[path.Join(path.Dir(file), "plantedbug.go")] = fmt.Sprintf(switchSource, parsed.Name.Name, switchVariable, reachedLine)
	}
	return texts, nil
}
