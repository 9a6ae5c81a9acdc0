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
	c.says("first passed 0:0", "The soak of "+c.git("rev-parse", "HEAD")[:8], ": 1 passed", "second open none", "1 of 3 parts have passed")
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

func TestResultsAndSeedsBelongToACommitInEveryClone(t *testing.T) {
	c := newCheckout(t)
	seeds, parts := map[uint32]bool{}, c.parts
	c.parts = func(seed uint32) []part { seeds[seed] = true; return parts(seed) }
	c.soaks("first second pages", true)
	clone := t.TempDir()
	c.git("clone", "--quiet", ".", clone)
	c.write("docs/page.md", "changed")
	c.commit()
	c.write("build/break-first", "")
	c.soaks("first second pages", false)
	c.dir = clone
	c.printed.Reset()
	c.must(c.status(t.Context()))
	c.says("3 of 3 parts have passed")
	if len(seeds) != 2 {
		t.Errorf("two commits have the seeds %v", seeds)
	}
}

func TestSoakRefusesChangesThatAreNotCommitted(t *testing.T) {
	for _, file := range []string{"code.go", "new.go"} {
		c := newCheckout(t)
		c.write(file, "changed")
		c.soaks("", false)
	}
}

func TestPartThatProvesNothingHasNotPassed(t *testing.T) {
	for target, says := range map[string]string{"skipping": "only FAILED", "missing": "only FAILED"} {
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
