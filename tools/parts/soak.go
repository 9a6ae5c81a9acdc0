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

// standing is what the ledger knows of a part on one commit.
type standing struct {
	part
	// last is zero if the part has never ended on the commit.
	last record
}

func (s standing) isOpen() bool    { return s.last == record{} }
func (s standing) hasPassed() bool { return s.last.count().proves() }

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
		case s.isOpen():
			parts = append(parts, s.part)
		case !s.hasPassed():
			failed = append(failed, s.part)
		}
	}
	return append(parts, failed...), nil
}

// read returns the checkout's commit, and the standing of each part on it.
func (s *soak) read(ctx context.Context) (head commit, all []standing, err error) {
	if head, err = readHead(ctx, s.dir); err != nil {
		return "", nil, err
	}
	records, err := s.ledger.read()
	last := map[string]record{}
	for _, r := range records {
		if r.Commit == head {
			last[r.Part] = r
		}
	}
	for _, p := range s.parts(head.seed()) {
		all = append(all, standing{p, last[p.name]})
	}
	return head, all, err
}

// run runs the parts that are due, and begins none after limit, unless that is 0. It fails unless all of them
// have passed.
func (s *soak) run(ctx context.Context, names []string, limit time.Duration) error {
	began := time.Now()
	if err := checkCommitted(ctx, s.dir); err != nil {
		return err
	}
	head, all, err := s.read(ctx)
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
		if err = s.record(ctx, head, ended[len(ended)-1]); err != nil || limit != 0 && time.Since(began) > limit {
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

// record adds the result of a part to the ledger, unless the part was interrupted.
func (s *soak) record(ctx context.Context, head commit, e ending) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%s was interrupted, and has no result", e.part)
	}
	c := e.count()
	return s.ledger.add(record{Part: e.part, Commit: head, Seconds: int(e.took.Seconds()), Passed: c.passed, Failed: c.failed, Skipped: c.skipped})
}

// status prints which parts have passed on the checkout's commit.
func (s *soak) status(ctx context.Context) error {
	head, all, err := s.read(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(s.out, "\n==> The soak of %.8s\n", head)
	return printStandings(s.out, all)
}

func printStandings(out io.Writer, all []standing) error {
	table, passed := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0), 0
	fmt.Fprintln(table, "PART\tSTATE\tLAST RUN")
	for _, s := range all {
		state := "open"
		if s.hasPassed() {
			state, passed = "passed", passed+1
		} else if !s.isOpen() {
			state = "FAILED"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\n", s.name, state, describe(s.last))
	}
	fmt.Fprintf(table, "%d of %d parts have passed on this commit.\n", passed, len(all))
	return table.Flush()
}

func describe(r record) string {
	if r.Part == "" {
		return "none"
	}
	took := time.Duration(r.Seconds) * time.Second
	facts := []string{fmt.Sprintf("%5s: %s", clock(took), r.count())}
	if took > partLimit {
		facts = append(facts, "split it, because it took more than "+clock(partLimit))
	}
	return strings.Join(facts, "; ")
}
