package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// soaks runs the soak, and fails the test unless it makes these targets and passes, or not.
func (c *checkout) soaks(made string, passes bool, names ...string) {
	c.Helper()
	if err := c.run(c.Context(), names, 0); (err == nil) != passes {
		c.Errorf("the soak ends with %v, after:\n%s", err, &c.printed)
	}
	c.noted("build/made", made)
}

func TestSoakGoesOnWhereItStopped(t *testing.T) {
	c := newCheckout(t)
	if err := c.run(t.Context(), nil, time.Nanosecond); err == nil || !strings.Contains(err.Error(), "2 parts had no turn") {
		t.Errorf("a soak without time ends with %v", err)
	}
	c.noted("build/made", "first")
	c.says("first passed 0:0", "at "+c.git("rev-parse", "--short=8", "HEAD")+": 1 passed", "second open none", "1 of 3 parts have passed")
	c.soaks("second pages", true)
	c.soaks("", true)
	c.says("3 of 3 parts have passed")
	c.soaks("second", true, "second")
}

func TestFailedPartStopsNoOtherAndIsRepeatedLast(t *testing.T) {
	c := newCheckout(t)
	c.write("build/break-first", "")
	c.soaks("first second", false, "first", "second")
	c.says("first FAILED", "second passed")
	c.must(os.Remove(filepath.Join(c.dir, "build", "break-first")))
	c.soaks("pages first", true)
}

func TestChangedPageOrTestVoidsOnlyThePartsThatReadIt(t *testing.T) {
	c := newCheckout(t)
	c.has(makes("first", "first").withTests("lease/", "mutants"), makes("second", "second").withTests("e2e"), makes("pages", "pages").withTests("./").withPages())
	c.soaks("first second pages", true)
	for _, step := range []struct{ file, made string }{
		{"docs/page.md", "pages"},
		{"docs/pictures/new.svg", "pages"},
		{"code.go", "first second pages"},
		{"docs/pages_test.go", "pages"},
		{"lease/claim_test.go", "first pages"},
		{"lease/pool/pool_test.go", "first pages"},
		{"leases/other_test.go", "pages"},
		{"mutants/bug.patch", "first pages"},
		{"e2e/scenario_test.go", "second pages"},
		{"e2e/kernels/bond_test.go", "pages"},
		{"e2e/cluster/cluster.go", "first second pages"},
		{"e2e/testdata/change.patch", "first second pages"},
		{"testdata/golden.md", "first second pages"},
	} {
		c.write(step.file, "changed")
		c.soaks(step.made, true)
		c.commit()
		c.soaks("", true) // A commit changes no file.
	}
}

func TestChangedTestHasToPassTheSameSeeds(t *testing.T) {
	c := newCheckout(t)
	seed := func() uint32 {
		now, err := readTree(t.Context(), c.dir)
		c.must(err)
		return now.seed()
	}
	for file, isNew := range map[string]bool{"code_test.go": false, "docs/page.md": false, "code.go": true} {
		before := seed()
		c.write(file, "changed")
		if after := seed(); (after != before) != isNew {
			t.Errorf("a change of %s turns the seed %d into %d", file, before, after)
		}
	}
}

func TestResultsHoldForAnotherCloneAndAfterARevert(t *testing.T) {
	c := newCheckout(t)
	c.soaks("first second pages", true)
	c.write("code.go", "changed")
	c.write("build/break-first", "")
	c.soaks("first", false, "first")
	clone := t.TempDir()
	c.git("clone", "--quiet", ".", clone)
	c.dir = clone
	c.printed.Reset()
	c.must(c.status(t.Context()))
	c.says("3 of 3 parts have passed")
}

func TestPartThatProvesNothingHasNotPassed(t *testing.T) {
	for target, says := range map[string]string{"skipping": "only FAILED", "editing": "only open", "missing": "only FAILED"} {
		c := newCheckout(t)
		c.has(makes("only", target))
		c.soaks("", false)
		c.says(says, "0 of 1 parts have passed")
	}
}

// interrupter ends a context when a part prints that it has begun.
type interrupter context.CancelFunc

func (cancel interrupter) Write(text []byte) (int, error) {
	if bytes.HasPrefix(text, []byte("begun")) {
		cancel()
	}
	return len(text), nil
}

func TestInterruptedPartStaysOpenAndTheClusterIsResumed(t *testing.T) {
	c := newCheckout(t)
	c.has(makes("first", "first"), makes("hanging", "hanging"), makes("second", "second"))
	ctx, cancel := context.WithCancel(t.Context())
	c.out = io.MultiWriter(&c.printed, interrupter(cancel))
	if err := c.run(ctx, nil, 0); err == nil || !strings.Contains(err.Error(), "hanging was interrupted") {
		t.Errorf("the soak ends with %v", err)
	}
	c.says("first passed", "hanging open none", "second open none")
	c.noted("build/cluster", "--pause --pause --resume")
}

func TestCallersVariablesDoNotNarrowAPart(t *testing.T) {
	t.Setenv("ONLY", "-of-the-environment")
	t.Setenv("MAKEFLAGS", "-- ONLY=-of-the-command-line")
	newCheckout(t).soaks("first", true, "first")
}

func TestUnknownPartIsRefusedBeforeAnyRuns(t *testing.T) {
	newCheckout(t).soaks("", false, "first", "third")
}

func TestLedgerSurvivesALineThatWasCutOff(t *testing.T) {
	c := newCheckout(t)
	c.soaks("first second", true, "first", "second")
	info, err := os.Stat(string(c.ledger))
	c.must(err)
	c.must(os.Truncate(string(c.ledger), info.Size()-9))
	c.soaks("second pages", true)
	c.soaks("", true)
}

func TestPartThatTakesTooLongIsReported(t *testing.T) {
	for seconds, want := range map[int]bool{45 * 60: false, 45*60 + 1: true} {
		if text := describe(record{Part: "p", Seconds: seconds}); strings.Contains(text, "split it") != want {
			t.Errorf("after %d s it says %q", seconds, text)
		}
	}
}
