package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/lot"
)

// few returns the bugs to plant if no changed file selects any. Each takes seconds, and together they break a
// lease, a pin, a journal, a fence and an API answer.
func few() []string {
	return []string{
		"c-node-looked-up-first", "e-nameless-404", "i-retry-from-a-stale-cache", "n-journal-after-answer",
		"o-lost-claim-repeated", "r-pin-in-one-step", "s-pin-without-confirmation", "w-fenced-under-its-pods",
	}
}

// since selects the mutants whose patch or patched file differs between the revision and HEAD. If there are
// none, or git does not know the revision, it selects the default bugs that few returns. It also returns the
// reason for the selection.
func since(ctx context.Context, tree, revision string, mutants []mutant) (chosen []mutant, why string) {
	changed, err := changes(ctx, tree, revision)
	if err == nil {
		chosen = slices.DeleteFunc(slices.Clone(mutants), func(m mutant) bool {
			return !slices.Contains(changed, "mutants/"+filepath.Base(m.path)) &&
				!slices.ContainsFunc(m.edits, func(e edit) bool { return slices.Contains(changed, e.file) })
		})
		if len(chosen) > 0 {
			return chosen, fmt.Sprintf("%d of %d bugs are in files that differ between %s and HEAD", len(chosen), len(mutants), revision)
		}
		why = fmt.Sprintf("no bug is in a file that differs between %s and HEAD", revision)
	} else {
		why = fmt.Sprintf("git cannot compare %s with HEAD (%v)", revision, err)
	}
	chosen = slices.DeleteFunc(slices.Clone(mutants), func(m mutant) bool { return !slices.Contains(few(), m.name) })
	return chosen, fmt.Sprintf("%s: %d bugs that are always the same", why, len(chosen))
}

// atMost returns a number of the mutants, which the commit selects. The number 0 stands for all.
func atMost(ctx context.Context, tree string, number int, mutants []mutant) []mutant {
	if number <= 0 || number >= len(mutants) {
		return mutants
	}
	head := exec.CommandContext(ctx, "git", "rev-parse", "HEAD")
	head.Dir, head.Env = tree, ownRepository(tree)
	commit, _ := head.Output() // A tree without git selects like any other such tree.
	return lot.Shuffled(mutants, string(commit), func(m mutant) string { return m.name })[:number]
}

func shareOf(mutants []mutant, share lot.Share) (some []mutant) {
	for i, m := range mutants {
		if share.Has(i) {
			some = append(some, m)
		}
	}
	return some
}

// changes returns the files that differ between the revision and HEAD. Both names
// of a renamed file are among them.
func changes(ctx context.Context, tree, revision string) ([]string, error) {
	diff := exec.CommandContext(ctx, "git", "diff", "--name-only", "--no-renames", "--end-of-options", revision, "HEAD", "--")
	diff.Dir, diff.Env = tree, ownRepository(tree)
	var complaint bytes.Buffer
	diff.Stderr = &complaint
	out, err := diff.Output()
	if err != nil {
		first, _, _ := strings.Cut(strings.TrimSpace(complaint.String()), "\n")
		return nil, fmt.Errorf("%w: %s", err, first)
	}
	return strings.Fields(string(out)), nil
}

// ownRepository returns an environment in which git ignores any repository above dir, because an unpacked
// tarball may lie inside another repository.
func ownRepository(dir string) []string {
	return append(os.Environ(), "GIT_CEILING_DIRECTORIES="+filepath.Dir(dir))
}
