package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// summarize prints the time and the cases of each part, every failure, the commonest reasons for skips, and at
// the end "N passed, N failed, N skipped". It returns an error if a case has failed, or a part has only skipped.
func summarize(w io.Writer, front, beside []ending, took time.Duration) (err error) {
	fmt.Fprintln(w, "\n==> Summary")
	var total count
	var all []result
	for i, e := range slices.Concat(front, beside) {
		name, c := e.part, e.count()
		if i >= len(front) {
			name += ", beside"
		}
		fmt.Fprintf(w, "%8s  %-20s  %s\n", clock(e.took), name, c)
		showFailed(w, e.results)
		all = append(all, e.results...)
		if total.add(c); !c.proves() {
			err = errors.Join(err, fmt.Errorf("%s has not passed", e.part))
		}
	}
	fmt.Fprintf(w, "%8s  all parts (min:s)\n", clock(took))
	showSkipped(w, all)
	fmt.Fprintf(w, "\n%s\n", total)
	return err
}

func clock(d time.Duration) string {
	return fmt.Sprintf("%d:%02d", int(d.Minutes()), int(d.Seconds())%60)
}

func (e ending) count() (c count) {
	for _, r := range e.results {
		c.add(r.count())
	}
	return c
}

// loadAll reads the output of `go test -json` in a folder. A file that is empty or cut off counts as a failed case.
func loadAll(dir string) (all []result) {
	entries, _ := os.ReadDir(dir) // A part that could not make the folder has failed already.
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) != ".json" {
			continue
		}
		results, err := load(filepath.Join(dir, entry.Name()))
		if all = append(all, results...); err != nil {
			all = append(all, result{pkg: entry.Name(), outcome: failed, reason: err.Error()})
		}
	}
	return all
}

// load reads a file of test events, up to the first that cannot be parsed.
func load(file string) ([]result, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, fmt.Errorf("it left no results: %w", err)
	}
	defer f.Close()
	results, err := read(f)
	if err != nil {
		return results, fmt.Errorf("%s: %w", file, err)
	}
	return results, nil
}

func showFailed(w io.Writer, results []result) {
	for _, r := range results {
		if r.outcome != passed && r.outcome != skipped {
			fmt.Fprintf(w, "          FAILED  %s: %s\n", r.name(), r.reason)
		}
	}
}

// With these limits, the summary of `make test` fits a screen of 24 lines and 80 columns.
const mostReasons, longestReason = 8, 70

// showSkipped prints how many cases were skipped for each reason, the commonest first.
func showSkipped(w io.Writer, results []result) {
	place := regexp.MustCompile(`^[^ ]+\.go:[0-9]+: `) // The pattern matches the location of the call of t.Skip.
	cases, left := map[string]int{}, 0
	for _, r := range results {
		if r.outcome == skipped {
			cases[shorten(place.ReplaceAllString(r.reason, ""))]++
			left++
		}
	}
	if left == 0 {
		return
	}
	reasons := slices.SortedFunc(maps.Keys(cases), func(a, b string) int { return cmp.Or(cases[b]-cases[a], cmp.Compare(a, b)) })
	fmt.Fprintln(w, "\nSkipped (build/test/PART/log ends with their names):")
	for _, reason := range reasons[:min(len(reasons), mostReasons)] {
		fmt.Fprintf(w, "%8d  %s\n", cases[reason], reason)
		left -= cases[reason]
	}
	if left > 0 {
		fmt.Fprintf(w, "%8d  for other reasons\n", left)
	}
}

func shorten(reason string) string {
	if letters := []rune(reason); len(letters) > longestReason {
		return string(letters[:longestReason-1]) + "…"
	}
	return reason
}

// logSkipped appends the name and the whole reason of each skipped case to a part's log.
func logSkipped(file string, results []result) error {
	var lines strings.Builder
	for _, r := range results {
		if r.outcome == skipped {
			fmt.Fprintf(&lines, "SKIPPED %s: %s\n", r.name(), r.reason)
		}
	}
	if lines.Len() == 0 {
		return nil
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(lines.String())
	return errors.Join(err, f.Close())
}

// count is the number of cases by outcome.
type count struct{ passed, failed, skipped int }

func (c *count) add(o count) {
	c.passed += o.passed
	c.failed += o.failed
	c.skipped += o.skipped
}

// proves is false if a case has failed, and also if all were skipped.
func (c count) proves() bool { return c.failed == 0 && c.passed > 0 }

func (c count) String() string {
	return fmt.Sprintf("%d passed, %d failed, %d skipped", c.passed, c.failed, c.skipped)
}
