package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-ipam/holdfast/e2e/testevent"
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

// tree returns a tree with one file, and the example in its museum.
func tree(t *testing.T, file string) (dir string, m mutant) {
	t.Helper()
	dir = t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("hello.txt", file)
	write("z-hello.patch", example)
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
	if diff := cmp.Diff([]edit{{"hello.txt", "silence\n", "hello\n"}}, m.edits, cmp.AllowUnexported(edit{})); diff != "" || m.bug != "it says hello" {
		t.Errorf("bug %q, edits (-want +got):\n%s", m.bug, diff)
	}
}

func TestEveryBugCanBePlantedInThisTree(t *testing.T) {
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	mutants, err := readMutants(filepath.Join(root, "mutants"))
	if err == nil {
		err = applicable(root, mutants)
	}
	if err != nil {
		t.Error(err)
	}
}

func TestEveryLabelIsWhole(t *testing.T) {
	mutants, err := readMutants(".")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range few() {
		if some, err := named(mutants, []string{name}); err != nil || len(some) != 1 {
			t.Errorf("%s is to be planted without history, and names %d bugs (%v)", name, len(some), err)
		}
	}
}

func TestPlantingLeavesTheTreeAlone(t *testing.T) {
	dir, m := tree(t, "silence\n")
	scratch := t.TempDir()
	overlay, err := m.plant(dir, scratch)
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		filepath.Join(dir, "hello.txt"):             "silence\n",
		filepath.Join(scratch, m.name, "hello.txt"): "hello\n",
	} {
		if got, err := os.ReadFile(path); string(got) != want {
			t.Errorf("%s says %q, %v, want %q", path, got, err, want)
		}
	}
	if got, err := os.ReadFile(overlay); err != nil || !strings.Contains(string(got), filepath.Join(dir, "hello.txt")) {
		t.Errorf("the overlay is %s, %v", got, err)
	}
}

func TestPatchThatDoesNotApplyTellsHowToRefreshIt(t *testing.T) {
	dir, m := tree(t, "noise\n")
	_, err := m.plant(dir, t.TempDir())
	if err == nil || !strings.Contains(err.Error(), "make mutants ONLY=z-hello") {
		t.Errorf("got %v", err)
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
		verdict
		want bool
	}{
		{"the test fails", verdict{caughtBy: []string{"TestA"}}, true},
		{"one fails and one passes", verdict{caughtBy: []string{"TestA"}, missedBy: []string{"TestB"}}, false},
		{"no test came to its end", verdict{}, false},
		{"the tests were not built", verdict{err: os.ErrInvalid}, false},
	} {
		if c.caught() != c.want {
			t.Errorf("%s: caught %t, want %t", c.claim, c.caught(), c.want)
		}
	}
}

func TestVerdictIsTheOutcomeOfATest(t *testing.T) {
	for why, c := range map[string]struct {
		verdict
		as testevent.Outcome
	}{
		"caught by TestA":  {verdict{caughtBy: []string{"TestA"}}, testevent.Pass},
		"missed by TestB":  {verdict{caughtBy: []string{"TestA"}, missedBy: []string{"TestB"}}, testevent.Fail},
		"invalid argument": {verdict{err: os.ErrInvalid}, testevent.Fail},
	} {
		if as, got := c.outcome(); as != c.as || !strings.HasPrefix(got, why) {
			t.Errorf("%+v is %s: %s, want %s: %s", c.verdict, as, got, c.as, why)
		}
	}
}

// git runs git in a directory that no configuration of this machine reaches.
func git(t *testing.T, dir string, args ...string) {
	t.Helper()
	command := exec.CommandContext(t.Context(), "git", append([]string{"-c", "user.name=x", "-c", "user.email=x@example.com"}, args...)...)
	command.Dir = dir
	command.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "GIT_CONFIG_SYSTEM=/dev/null")
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("git %s: %v: %s", strings.Join(args, " "), err, out)
	}
}

func TestSinceChoosesBugsInFilesThatDifferOrElseTheFew(t *testing.T) {
	dir, m := tree(t, "silence\n")
	m.path = filepath.Join(dir, "mutants", "z-hello.patch")
	all := []mutant{m, {name: few()[0], edits: []edit{{file: "other.txt"}}}}
	choose := func(revision, want, reason string) {
		t.Helper()
		chosen, why := since(t.Context(), dir, revision, all)
		if len(chosen) != 1 || chosen[0].name != want || !strings.Contains(why, reason) {
			t.Errorf("since %s, chosen are %v, because %s; want %s, because %s", revision, chosen, why, want, reason)
		}
	}
	choose("HEAD", few()[0], "git cannot compare HEAD") // a tarball
	git(t, dir, "init", "-q")
	git(t, dir, "commit", "-q", "--allow-empty", "-m", "first")
	git(t, dir, "add", "hello.txt")
	git(t, dir, "commit", "-q", "-m", "second")
	choose("HEAD~1", m.name, "1 of 2 bugs are in files that differ")
	choose("HEAD", few()[0], "no bug is in a file that differs")
	choose("HEAD~9", few()[0], "git cannot compare HEAD~9") // a shallow clone
	choose("--output=x", few()[0], "git cannot compare --output=x")
}

func TestCommitAloneDecidesWhichOfTooManyBugsArePlanted(t *testing.T) {
	dir := t.TempDir()
	var all []mutant
	for _, name := range strings.Fields("a b c d e f g h i j k l m n o p q r s t u v w x y z") {
		all = append(all, mutant{name: name})
	}
	choose := func() (names string) {
		for _, m := range atMost(t.Context(), dir, 6, all) {
			names += m.name
		}
		return names
	}
	git(t, dir, "init", "-q")
	git(t, dir, "commit", "-q", "--allow-empty", "-m", "first")
	first, again := choose(), choose()
	git(t, dir, "commit", "-q", "--allow-empty", "-m", "second")
	if next := choose(); len(first) != 6 || again != first || next == first {
		t.Errorf("a commit selects %s and then %s, and the next commit selects %s", first, again, next)
	}
}

func TestEveryPatchThatDoesNotApplyIsNamed(t *testing.T) {
	changed, m := tree(t, "noise\n")
	if err := applicable(changed, []mutant{m, m}); err == nil || strings.Count(err.Error(), "does not apply any more") != 2 {
		t.Errorf("of two patches that do not apply it says %v", err)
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
