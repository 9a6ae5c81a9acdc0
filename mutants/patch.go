package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// mutant is a bug to plant.
type mutant struct {
	name  string // The name is the file name without .patch.
	path  string
	edits []edit
}

// readMutants returns the patches in dir.
func readMutants(dir string) ([]mutant, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.patch"))
	if err != nil {
		return nil, err
	}
	var mutants []mutant
	for _, path := range paths {
		m, err := readMutant(strings.TrimSuffix(filepath.Base(path), ".patch"), path)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		mutants = append(mutants, m)
	}
	return mutants, nil
}

// named returns the mutants with names that begin with one of the prefixes, or all if there is none.
func named(mutants []mutant, prefixes []string) ([]mutant, error) {
	some := slices.DeleteFunc(slices.Clone(mutants), func(m mutant) bool {
		return len(prefixes) > 0 && !slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(m.name, prefix) })
	})
	if len(some) == 0 {
		return nil, fmt.Errorf("no patch begins with %q", prefixes)
	}
	return some, nil
}

// apply plants the bug in texts, which has files by their paths in the tree. It reads a file that is missing there.
func (m *mutant) apply(tree string, texts map[string]string) error {
	for _, e := range m.edits {
		var err error
		text, read := texts[e.file]
		if !read {
			var stored []byte
			stored, err = os.ReadFile(filepath.Join(tree, e.file))
			text = string(stored)
		}
		if err == nil {
			texts[e.file], err = e.apply(text)
		}
		if err != nil {
			return fmt.Errorf("%s does not apply any more: %w\nCorrect its lines so that it does what its label says", m.path, err)
		}
	}
	return nil
}

func readMutant(name, path string) (mutant, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return mutant{}, err
	}
	label, diff, _ := strings.Cut(string(text), "\n--- a/")
	for _, key := range []string{"Bug", "Breaks"} {
		if !strings.Contains("\n"+label, "\n"+key+": ") {
			return mutant{}, fmt.Errorf("its label has no %q (see doc.go)", key)
		}
	}
	m := mutant{name: name, path: path}
	m.edits, err = readEdits("--- a/" + diff)
	return m, err
}

// writeOverlay replaces dir by one with the texts, and with an overlay file that substitutes them for the files of
// the tree. It returns the path of the overlay file.
func writeOverlay(tree, dir string, texts map[string]string) (string, error) {
	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	replace := map[string]string{}
	for file, text := range texts {
		copied := filepath.Join(dir, file)
		if err := os.MkdirAll(filepath.Dir(copied), 0o755); err != nil {
			return "", err
		}
		if err := os.WriteFile(copied, []byte(text), 0o644); err != nil {
			return "", err
		}
		replace[filepath.Join(tree, file)] = copied
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, overlay, 0o644)
}
