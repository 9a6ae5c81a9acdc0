package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// limitPerTest ends a test that hangs. It is long, because these tests run with a low priority, beside the
// compiler.
const limitPerTest = 5 * time.Minute

// prepareTests returns the bugs that the options select, once all their tests have passed without a bug.
func prepareTests(ctx context.Context, tree string, o options) ([]mutant, trial, error) {
	mutants, err := readMutants(filepath.Join(tree, "mutants"))
	if err == nil {
		mutants, err = named(mutants, o.only)
	}
	if err == nil {
		fmt.Println("==> Running the tests without a bug")
		err = sound(ctx, tree, mutants)
	}
	return mutants, func(ctx context.Context, m *mutant) verdict { return tryTests(ctx, tree, m) }, err
}

// tryTests plants one mutant and runs its tests.
func tryTests(ctx context.Context, tree string, m *mutant) verdict {
	texts := map[string]string{}
	if err := m.apply(tree, texts); err != nil {
		return verdict{text: err.Error()}
	}
	overlay, err := writeOverlay(tree, filepath.Join(scratchOf(tree), m.name), texts)
	if err != nil {
		return verdict{text: err.Error()}
	}
	var all outcome
	for _, s := range m.tests {
		o, err := runSuite(ctx, tree, overlay, s)
		if err != nil {
			return verdict{text: err.Error()}
		}
		all.failed, all.passed = append(all.failed, o.failed...), append(all.passed, o.passed...)
	}
	return all.verdict()
}

// outcome lists the names of a suite's tests by their result.
type outcome struct {
	failed, passed, skipped []string
}

// verdict counts a bug as caught if every test that completed has failed. A test that did not run, because the bug
// made an earlier test panic, does not count as a miss.
func (o outcome) verdict() verdict {
	switch {
	case len(o.passed) > 0:
		return verdict{text: "it passes " + strings.Join(o.passed, ", ")}
	case len(o.failed) == 0:
		return verdict{text: "no test came to its end"}
	}
	return verdict{caught: true, text: strings.Join(o.failed, ", ")}
}

// runSuite runs a suite, with an overlay if there is one. It returns an error
// if the tests cannot be built or did not run.
func runSuite(ctx context.Context, tree, overlay string, s suite) (outcome, error) {
	limit := limitPerTest * time.Duration(len(s.tests))
	args := []string{"test", "-json", "-count=1", "-vet=off", "-timeout=" + limit.String(), "-run", s.pattern()}
	if overlay != "" {
		args = append(args, "-overlay", overlay)
	}
	test := exec.CommandContext(ctx, "go", append(args, s.pkg)...)
	test.Dir = tree
	test.Env = append(os.Environ(), s.env...)
	if overlay != "" { // A test that builds a program has to get the bug too.
		test.Env = append(test.Env, fmt.Sprintf("GOFLAGS=%s '-overlay=%s'", os.Getenv("GOFLAGS"), overlay))
	}
	var stderr bytes.Buffer
	test.Stderr = &stderr
	out, err := test.Output()
	if exit := new(exec.ExitError); err != nil && !errors.As(err, &exit) {
		return outcome{}, err
	}
	o, said := readEvents(out, s.parent)
	switch {
	case ctx.Err() != nil:
		return outcome{}, ctx.Err()
	case len(o.failed) == 0 && strings.Contains(said, "panic: test timed out"):
		return outcome{}, fmt.Errorf("%s: %s did not end within %v", s.pkg, strings.Join(s.tests, ", "), limit)
	case err != nil && len(o.failed) == 0:
		return outcome{}, fmt.Errorf("%s could not be tested: %s", s.pkg, tail(said+stderr.String()))
	case len(o.passed)+len(o.failed)+len(o.skipped) == 0:
		return outcome{}, fmt.Errorf("%s has none of the tests %s: correct the label", s.pkg, strings.Join(s.tests, ", "))
	}
	return o, nil
}

// pattern returns the pattern that selects the tests of a suite and no others.
func (s *suite) pattern() string {
	levels := []string{}
	var names []string
	for _, test := range s.tests {
		names = append(names, strings.TrimPrefix(test, s.parent+"/"))
	}
	if s.parent != "" {
		levels = append(levels, "^"+s.parent+"$")
	}
	return strings.Join(append(levels, "^("+strings.Join(names, "|")+")$"), "/")
}

// readEvents parses the output of go test -json (go doc test2json). It returns
// the outcomes of the subtests of parent, or of the tests if parent is empty.
func readEvents(out []byte, parent string) (o outcome, said string) {
	for line := range bytes.Lines(out) {
		var event struct{ Action, Test, Output string }
		if json.Unmarshal(line, &event) != nil {
			said += string(line)
			continue
		}
		said += event.Output
		if event.Test == "" || above(event.Test) != parent {
			continue
		}
		switch event.Action {
		case "fail":
			o.failed = append(o.failed, event.Test)
		case "pass":
			o.passed = append(o.passed, event.Test)
		case "skip":
			o.skipped = append(o.skipped, event.Test)
		}
	}
	return o, said
}

// above returns the test that a subtest belongs to, or an empty string.
func above(test string) string {
	return test[:max(0, strings.LastIndexByte(test, '/'))]
}

// tail returns the end of a long output.
func tail(out string) string {
	const most = 20
	lines := strings.Split(strings.TrimSpace(out), "\n")
	return strings.Join(lines[max(0, len(lines)-most):], "\n\t")
}

// sound runs every test that a mutant names on the unpatched tree, once for each environment. Only a test
// that passes there can catch a bug.
func sound(ctx context.Context, tree string, mutants []mutant) error {
	var suites []suite
	for _, m := range mutants {
		for _, s := range m.tests {
			i := slices.IndexFunc(suites, func(o suite) bool { return o.pkg == s.pkg && o.parent == s.parent && slices.Equal(o.env, s.env) })
			if i < 0 {
				i = len(suites)
				suites = append(suites, suite{pkg: s.pkg, parent: s.parent, env: s.env})
			}
			for _, test := range s.tests {
				if !slices.Contains(suites[i].tests, test) {
					suites[i].tests = append(suites[i].tests, test)
				}
			}
		}
	}
	for _, s := range suites {
		o, err := runSuite(ctx, tree, "", s)
		if err != nil {
			return err
		}
		if bad := append(o.failed, o.skipped...); len(bad) > 0 {
			return fmt.Errorf("%s: %s fail or are skipped without any bug planted: mend that first", s.pkg, strings.Join(bad, ", "))
		}
		for _, test := range s.tests {
			if !slices.Contains(o.passed, test) {
				return fmt.Errorf("%s has no test %s, which a label names: correct the label", s.pkg, test)
			}
		}
	}
	return nil
}
