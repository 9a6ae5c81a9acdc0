package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const example = `Bug: it says hello
Seen: everywhere, and
 elsewhere
Breaks: silence
Tests: ./quiet TestOne|TestTwo SEEDS=7
Tests: ./loud TestThree

--- a/hello.txt
+++ b/hello.txt
@@ -1 +1 @@
-silence
+hello
`

// tree returns a tree with one file, and the example as its only patch.
func tree(t *testing.T, file string) (dir string, m mutant) {
	t.Helper()
	dir = t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("hello.txt", file)
	write("hello.patch", example)
	mutants, err := readMutants(dir)
	if err != nil || len(mutants) != 1 {
		t.Fatalf("got %v, %v", mutants, err)
	}
	return dir, mutants[0]
}

func TestLabelNamesTestsAndDiffNamesFiles(t *testing.T) {
	_, m := tree(t, "silence\n")
	want := []suite{
		{pkg: "./quiet", tests: []string{"TestOne", "TestTwo"}, env: []string{"SEEDS=7"}},
		{pkg: "./loud", tests: []string{"TestThree"}, env: []string{}},
	}
	if diff := cmp.Diff(want, m.tests, cmp.AllowUnexported(suite{})); diff != "" {
		t.Errorf("tests (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]edit{{"hello.txt", "silence\n", "hello\n"}}, m.edits, cmp.AllowUnexported(edit{})); diff != "" {
		t.Errorf("edits (-want +got):\n%s", diff)
	}
}

func TestEveryBugCanBePlantedInThisTreeAndNamesATest(t *testing.T) {
	mutants, err := readMutants(".")
	if err != nil || len(mutants) == 0 {
		t.Fatalf("%d bugs: %v", len(mutants), err)
	}
	for _, m := range mutants {
		if err := m.apply("..", map[string]string{}); err != nil || len(m.tests) == 0 {
			t.Errorf("%s has %d lines of tests: %v", m.name, len(m.tests), err)
		}
	}
}

func TestPlantingLeavesTheTreeAlone(t *testing.T) {
	dir, m := tree(t, "silence\n")
	scratch, texts := t.TempDir(), map[string]string{}
	if err := m.apply(dir, texts); err != nil {
		t.Fatal(err)
	}
	overlay, err := writeOverlay(dir, scratch, texts)
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		filepath.Join(dir, "hello.txt"):     "silence\n",
		filepath.Join(scratch, "hello.txt"): "hello\n",
	} {
		if got, err := os.ReadFile(path); string(got) != want {
			t.Errorf("%s says %q, %v, want %q", path, got, err, want)
		}
	}
	if got, err := os.ReadFile(overlay); err != nil || !strings.Contains(string(got), filepath.Join(dir, "hello.txt")) {
		t.Errorf("the overlay is %s, %v", got, err)
	}
}

func TestPatchThatDoesNotApplyIsNamedAndNotCaught(t *testing.T) {
	dir, m := tree(t, "noise\n")
	if v := tryTests(t.Context(), dir, &m); v.caught || !strings.Contains(v.text, "hello.patch does not apply any more") {
		t.Errorf("got %+v", v)
	}
}

func TestSubtestsAreSelectedWithTheirTest(t *testing.T) {
	for line, want := range map[string]string{
		"./p TestA|TestB":       "^(TestA|TestB)$",
		"./p TestA/x|TestA/y":   "^TestA$/^(x|y)$",
		"./p TestA/x|TestB/y":   "not subtests of one test",
		"./p TestA|TestA/x K=V": "not subtests of one test",
	} {
		s, err := readSuite(line)
		switch {
		case err != nil && !strings.Contains(err.Error(), want):
			t.Errorf("%s: %v, want %s", line, err, want)
		case err == nil && s.pattern() != want:
			t.Errorf("%s selects %s, want %s", line, s.pattern(), want)
		}
	}
}

func TestEventsTellWhatBecameOfSubtests(t *testing.T) {
	got, _ := readEvents([]byte(`{"Action":"pass","Test":"TestA/x"}
{"Action":"fail","Test":"TestA/y/deep"}
{"Action":"fail","Test":"TestA/y"}
{"Action":"fail","Test":"TestA"}
`), "TestA")
	want := outcome{failed: []string{"TestA/y"}, passed: []string{"TestA/x"}}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(outcome{})); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestOnlyATestThatFailsCatchesABug(t *testing.T) {
	for _, c := range []struct {
		claim string
		outcome
		want bool
	}{
		{"the test fails", outcome{failed: []string{"TestA"}}, true},
		{"one fails and one passes", outcome{failed: []string{"TestA"}, passed: []string{"TestB"}}, false},
		{"no test came to its end", outcome{}, false},
	} {
		if got := c.verdict(); got.caught != c.want {
			t.Errorf("%s: %+v", c.claim, got)
		}
	}
}

func TestRunFailsUnlessEveryBugIsCaught(t *testing.T) {
	for survivor, want := range map[string]string{"": "2 bugs, 2 caught\n", "second": "2 bugs, 1 caught\n"} {
		var out strings.Builder
		err := tryAll(t.Context(), &out, nil, []mutant{{name: "first"}, {name: "second"}}, func(_ context.Context, m *mutant) verdict {
			return verdict{caught: m.name != survivor}
		})
		if (err == nil) != (survivor == "") || !strings.HasSuffix(out.String(), want) {
			t.Errorf("with the survivor %q, the run ends with %v after:\n%s", survivor, err, &out)
		}
	}
}

func TestBugSurvivesAnEditBesideIt(t *testing.T) {
	e := edit{"hello.txt", "silence\n", "hello\n"}
	for text, want := range map[string]string{
		"silence\n":                "hello\n",
		"before\nsilence\nafter\n": "before\nhello\nafter\n",
		"no silence\nsilence\n":    "no silence\nhello\n",
		"no silence\n":             "does not have these lines",
		"silence\nsilence\n":       "more than once",
	} {
		got, err := e.apply(text)
		if err == nil && got != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q becomes %q, %v, want %q", text, got, err, want)
		}
	}
}

func TestTextThatIsNoDiffIsRefused(t *testing.T) {
	for _, diff := range []string{"--- a/x\n+++ b/x\n", "--- a/x\n+++ b/x\n-no hunk\n", "--- a/x\n+++ b/x\n@@\nno mark\n"} {
		if edits, err := readEdits(diff); err == nil {
			t.Errorf("%q has the edits %v", diff, edits)
		}
	}
}

func TestEventsTellWhatBecameOfTests(t *testing.T) {
	got, said := readEvents([]byte(`{"Action":"run","Test":"TestA"}
{"Action":"output","Test":"TestA","Output":"why\n"}
{"Action":"fail","Test":"TestA/part"}
{"Action":"fail","Test":"TestA"}
{"Action":"pass","Test":"TestB"}
{"Action":"skip","Test":"TestC"}
{"Action":"fail"}
`), "")
	want := outcome{failed: []string{"TestA"}, passed: []string{"TestB"}, skipped: []string{"TestC"}}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(outcome{})); diff != "" || said != "why\n" {
		t.Errorf("said %q, (-want +got):\n%s", said, diff)
	}
}
