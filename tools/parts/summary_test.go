package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

func events(lines ...string) string { return strings.Join(lines, "\n") + "\n" }

// summaryOf returns the summary of a part that has left these events, and reports whether the part has passed.
func summaryOf(t *testing.T, text string) (string, bool) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "run.json"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	err := summarize(&out, []ending{{part: "unit", results: loadAll(dir)}}, nil, 0)
	return out.String(), err == nil
}

func TestSummaryCountsCases(t *testing.T) {
	tests := map[string]struct {
		events string
		last   string
		ok     bool
	}{
		"a test with subtests counts as its subtests": {
			events(
				`{"Action":"run","Package":"p","Test":"TestA"}`,
				`{"Action":"run","Package":"p","Test":"TestA/x"}`,
				`{"Action":"run","Package":"p","Test":"TestA/y"}`,
				`{"Action":"pass","Package":"p","Test":"TestA/x"}`,
				`{"Action":"pass","Package":"p","Test":"TestA/y"}`,
				`{"Action":"pass","Package":"p","Test":"TestA"}`,
				`{"Action":"pass","Package":"p"}`,
			), "2 passed, 0 failed, 0 skipped", true,
		},
		"a skip is counted and its reason shown": {
			events(
				`{"Action":"output","Package":"p","Test":"TestA","Output":"    a_test.go:3: this kernel has no 8021q\n"}`,
				`{"Action":"output","Package":"p","Test":"TestA","Output":"--- SKIP: TestA (0.00s)\n"}`,
				`{"Action":"skip","Package":"p","Test":"TestA"}`,
				`{"Action":"pass","Package":"p","Test":"TestB"}`,
				`{"Action":"pass","Package":"p"}`,
			), "1 passed, 0 failed, 1 skipped", true,
		},
		"a subtest that failed fails once": {
			events(
				`{"Action":"fail","Package":"p","Test":"TestA/x"}`,
				`{"Action":"fail","Package":"p","Test":"TestA"}`,
				`{"Action":"fail","Package":"p"}`,
			), "0 passed, 1 failed, 0 skipped", false,
		},
		"a test that failed after its subtests passed": {
			events(
				`{"Action":"pass","Package":"p","Test":"TestA/x"}`,
				`{"Action":"fail","Package":"p","Test":"TestA"}`,
				`{"Action":"fail","Package":"p"}`,
			), "1 passed, 1 failed, 0 skipped", false,
		},
		"a package that did not compile": {
			events(`{"Action":"fail","Package":"p"}`), "0 passed, 1 failed, 0 skipped", false,
		},
		"a process that died in the middle of a test": {
			events(
				`{"Action":"pass","Package":"p","Test":"TestA"}`,
				`{"Action":"run","Package":"p","Test":"TestB"}`,
			), "1 passed, 1 failed, 0 skipped", false,
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			out, ok := summaryOf(t, tc.events)
			lines := strings.Split(strings.TrimSpace(out), "\n")
			if got := lines[len(lines)-1]; got != tc.last || ok != tc.ok {
				t.Errorf("last line %q, ok %t; want %q, %t\n%s", got, ok, tc.last, tc.ok, out)
			}
			if strings.Contains(tc.last, "1 skipped") && !strings.Contains(out, "no 8021q") {
				t.Errorf("the reason of the skip is missing:\n%s", out)
			}
		})
	}
}

func TestSummaryCountsSkipsByReason(t *testing.T) {
	out, _ := summaryOf(t, events(
		`{"Action":"output","Package":"p","Test":"TestA","Output":"    a_test.go:7: no cluster\n"}`,
		`{"Action":"skip","Package":"p","Test":"TestA"}`,
		`{"Action":"output","Package":"p","Test":"TestB","Output":"    b_test.go:9: no cluster\n"}`,
		`{"Action":"skip","Package":"p","Test":"TestB"}`,
	))
	if want := "       2  no cluster\n"; !strings.Contains(out, want) || strings.Contains(out, "TestA") {
		t.Errorf("printed %s, want the line %q and no name", out, want)
	}
}

func TestSummaryOfAllPartsOfMakeTestFitsAScreenWithManySkips(t *testing.T) {
	var skips []result
	for i := range 300 {
		reason := fmt.Sprint("reason ", min(i, 29), strings.Repeat(" and so on", 20))
		skips = append(skips, result{pkg: "p", test: fmt.Sprint("Test", i), outcome: skipped, reason: reason})
	}
	p := testPlan()
	var ended []ending
	for _, name := range namesOf(slices.Concat([]part{p.first}, p.front, p.beside)) {
		ended = append(ended, ending{part: name, results: []result{{outcome: passed}}})
	}
	ended[1].results = append(ended[1].results, skips...)
	var out bytes.Buffer
	if err := summarize(&out, ended, nil, 0); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(out.String(), "\n")
	if len(lines) > 24 || slices.ContainsFunc(lines, func(line string) bool { return utf8.RuneCountInString(line) > 80 }) {
		t.Errorf("it does not fit:\n%s", &out)
	}
	for _, want := range []string{"names):\n     271  reason 29 and", "\n      22  for other reasons\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("it lacks %q:\n%s", want, &out)
		}
	}
}

func TestSummaryCountsLostResultsAsFailed(t *testing.T) {
	for name, tc := range map[string]struct{ text, last string }{
		"nothing in it": {"", "0 passed, 1 failed, 0 skipped"},
		"cut off":       {events(`{"Action":"pass","Package":"p","Test":"TestA"}`, `{"Action":"pa`), "1 passed, 1 failed, 0 skipped"},
	} {
		if out, ok := summaryOf(t, tc.text); ok || !strings.HasSuffix(strings.TrimSpace(out), tc.last) {
			t.Errorf("%s: ok %t, want a failure that ends with %q:\n%s", name, ok, tc.last, out)
		}
	}
}

func TestLogOfAPartNamesItsSkippedTests(t *testing.T) {
	c := newCheckout(t)
	c.runInFront(t.Context(), makes("skipping", "skipping"))
	c.noted("build/test/skipping/log", "SKIPPED p TestA: no reason given")
}
