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

func TestDiffNamesFiles(t *testing.T) {
	_, m := tree(t, "silence\n")
	if diff := cmp.Diff([]edit{{"hello.txt", "silence\n", "hello\n"}}, m.edits, cmp.AllowUnexported(edit{})); diff != "" {
		t.Errorf("edits (-want +got):\n%s", diff)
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

func TestPatchThatDoesNotApplyIsNamed(t *testing.T) {
	dir, m := tree(t, "noise\n")
	if err := m.apply(dir, map[string]string{}); err == nil || !strings.Contains(err.Error(), "hello.patch does not apply any more") {
		t.Errorf("got %v", err)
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
