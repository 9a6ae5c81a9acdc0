package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// partLimit is the time that a part of the soak may take on two cores. A longer part is reported, and has to be split.
const partLimit = 45 * time.Minute

// soak runs parts one after the other, and remembers their results.
type soak struct {
	*runner
	ledger ledger
	parts  func(seed uint32) []part
}

// standing is what the ledger knows of a part.
type standing struct {
	part
	// last is the last record for this tree, or else for any tree. It is zero if the part has never ended.
	last       record
	isThisTree bool
}

func (s standing) hasPassed() bool { return s.isThisTree && s.last.count().proves() }

func standings(parts []part, t tree, records []record) (all []standing) {
	for _, p := range parts {
		s, inputs := standing{part: p}, t.inputsOf(p)
		for _, r := range records {
			if isThisTree := r.Inputs == inputs; r.Part == p.name && (isThisTree || !s.isThisTree) {
				s.last, s.isThisTree = r, isThisTree
			}
		}
		all = append(all, s)
	}
	return all
}

// due returns the parts to run: those with the given names, or else all that have not passed. A part that has
// failed comes last, so that it keeps no other from its first turn.
func due(all []standing, names []string) (parts []part, err error) {
	for _, name := range names {
		i := slices.IndexFunc(all, func(s standing) bool { return s.name == name })
		if i < 0 {
			return nil, fmt.Errorf("the soak has no part %q: make soak-status lists them", name)
		}
		parts = append(parts, all[i].part)
	}
	if len(names) > 0 {
		return parts, nil
	}
	var failed []part
	for _, s := range all {
		switch {
		case !s.isThisTree:
			parts = append(parts, s.part)
		case !s.hasPassed():
			failed = append(failed, s.part)
		}
	}
	return append(parts, failed...), nil
}

func (s *soak) read(ctx context.Context) (tree, []standing, error) {
	t, err := readTree(ctx, s.dir)
	if err != nil {
		return t, nil, err
	}
	records, err := s.ledger.read()
	return t, standings(s.parts(t.seed()), t, records), err
}

// run runs the parts that are due, and begins none after limit, unless that is 0. It fails unless all of them
// have passed.
func (s *soak) run(ctx context.Context, names []string, limit time.Duration) error {
	began := time.Now()
	t, all, err := s.read(ctx)
	if err != nil {
		return err
	}
	parts, err := due(all, names)
	if err != nil {
		return err
	}
	var ended []ending
	for _, p := range parts {
		ended = append(ended, s.runInFront(ctx, p))
		if err = s.record(ctx, t, p, ended[len(ended)-1]); err != nil || limit != 0 && time.Since(began) > limit {
			break
		}
	}
	ctx = context.WithoutCancel(ctx)
	if len(ended) > 0 {
		s.pauseCluster(ctx, false)
		err = errors.Join(err, summarize(s.out, ended, nil, time.Since(began)))
	}
	if len(ended) < len(parts) {
		err = errors.Join(err, fmt.Errorf("%d parts had no turn: make soak goes on with them", len(parts)-len(ended)))
	}
	return errors.Join(err, s.status(ctx))
}

// record adds the result of a part to the ledger, unless the result says nothing about the tree.
func (s *soak) record(ctx context.Context, t tree, p part, e ending) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%s was interrupted, and has no result", p.name)
	}
	now, err := readTree(ctx, s.dir)
	if err != nil {
		return err
	}
	if now.inputsOf(p) != t.inputsOf(p) {
		return fmt.Errorf("files have changed since the soak began, so %s has no result", p.name)
	}
	c := e.count()
	return s.ledger.add(record{
		Part: p.name, Commit: now.commit, Inputs: t.inputsOf(p), Seconds: int(e.took.Seconds()), Passed: c.passed, Failed: c.failed, Skipped: c.skipped,
	})
}

// status prints which parts have passed on this tree.
func (s *soak) status(ctx context.Context) error {
	t, all, err := s.read(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(s.out, "\n==> The soak of %s\n", t.commit)
	return printStandings(s.out, all)
}

func printStandings(out io.Writer, all []standing) error {
	table, passed := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0), 0
	fmt.Fprintln(table, "PART\tON THIS TREE\tLAST RUN")
	for _, s := range all {
		state := "open"
		if s.hasPassed() {
			state, passed = "passed", passed+1
		} else if s.isThisTree {
			state = "FAILED"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\n", s.name, state, describe(s.last))
	}
	fmt.Fprintf(table, "%d of %d parts have passed on this tree.\n", passed, len(all))
	return table.Flush()
}

func describe(r record) string {
	if r.Part == "" {
		return "none"
	}
	took := time.Duration(r.Seconds) * time.Second
	facts := []string{fmt.Sprintf("%5s at %s: %s", clock(took), r.Commit, r.count())}
	if took > partLimit {
		facts = append(facts, "split it, because it took more than "+clock(partLimit))
	}
	return strings.Join(facts, "; ")
}
