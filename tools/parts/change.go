package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// change is how a checkout differs from an earlier commit.
type change struct {
	base string
	// files are the changed files, without pages.
	files []string
	// packages are those of the main module with a changed file, such as ./lease. Those with the most come first.
	packages []string
}

// isPage reports whether a file is a page of the manual, or one of its pictures.
func isPage(file string) bool {
	isData := strings.Contains(file, "testdata/") && path.Base(file) != "README.md"
	return !isData && (strings.HasSuffix(file, ".md") || strings.HasPrefix(file, "docs/pictures/"))
}

// readChange compares a checkout with a revision, which may be empty (see findBase).
func readChange(ctx context.Context, dir, revision string) (c change, err error) {
	if c.base, err = findBase(ctx, dir, revision); err != nil {
		return c, fmt.Errorf("find the commit before the change: %w. A shallow checkout needs git fetch --unshallow", err)
	}
	changed, err := gitFiles(ctx, dir, "diff", "-z", "--name-only", "--no-renames", c.base, "--")
	if err != nil {
		return c, err
	}
	added, err := gitFiles(ctx, dir, "ls-files", "-z", "--others", "--exclude-standard")
	if err != nil {
		return c, err
	}
	const relativeDir = `{{if or .TestGoFiles .XTestGoFiles}}.{{slice .ImportPath (len .Module.Path)}}{{end}}`
	tested, err := output(ctx, dir, "go", "list", "-e", "-find", "-f", relativeDir, "./...")
	c.files = slices.DeleteFunc(append(changed, added...), isPage)
	c.packages = touched(strings.Fields(tested), c.files)
	return c, err
}

// findBase returns the commit of a revision. Without one, it returns the parent of the last commit that changed
// more than pages, so that a last word on a page hides no change of the code.
func findBase(ctx context.Context, dir, revision string) (string, error) {
	if revision == "" {
		last, err := output(ctx, dir, "git", "rev-list", "-1", "--first-parent", "HEAD", "--", ".", ":!*.md", ":!docs/pictures")
		if err != nil {
			return "", err
		}
		revision = strings.TrimSpace(last) + "^"
	}
	commit, err := output(ctx, dir, "git", "rev-parse", "--verify", "--end-of-options", revision+"^{commit}")
	return strings.TrimSpace(commit), err
}

// touched returns the packages of some files, those with the most files first. A file in a folder without tests,
// such as testdata, counts for the nearest package above it.
func touched(packages, files []string) []string {
	counts := map[string]int{}
	for _, file := range files {
		for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
			if slices.Contains(packages, "./"+dir) {
				counts["./"+dir]++
				break
			}
		}
	}
	return slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b)) })
}
