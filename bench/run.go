package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/holdfast-ipam/holdfast/e2e/testevent"
)

// Run measures everything and prints the tables.
func Run(ctx context.Context, o options) (err error) {
	results, err := testevent.Create(o.json, suite)
	if err != nil {
		return err
	}
	defer func() { err = results.Close(err) }()
	dir, err := os.MkdirTemp("", "bench") // The name is short, because a socket's path has at most 107 bytes.
	if err != nil {
		return err
	}
	r := newReport(o)
	r.Versions, err = versions(ctx, &o)
	if err == nil && o.resume {
		err = r.resume()
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	if r.Turns == 0 {
		r.rest(ctx)
	}
	turns := o.turns()
	for _, t := range turns[min(r.Turns, len(turns)):] {
		err = runOne(ctx, &o, r, t, filepath.Join(dir, fmt.Sprintf("%d%s", t.round, t.system)))
		if err == nil {
			r.Turns++
			r.Complete = len(r.Stages)
		}
		// The figures are saved after a failure too, so that --resume can continue from them.
		if err = errors.Join(err, r.save()); err != nil {
			break
		}
	}
	err = errors.Join(err, r.print(os.Stdout, (*table).text))
	if err == nil && o.quick {
		err = r.judge(results)
	}
	if err != nil {
		return fmt.Errorf("%w (logs are in %s)", err, dir)
	}
	return os.RemoveAll(dir)
}

// turn is the measurement of one system in one round.
type turn struct {
	round  int
	system string
}

// turns lists all turns of a run. The order of the systems changes between rounds, so that no system is
// always first.
func (o *options) turns() []turn {
	var all []turn
	for round := range o.rounds {
		for i := range o.systems {
			all = append(all, turn{round + 1, o.systems[(i+round)%len(o.systems)]})
		}
	}
	return all
}

// runOne measures one system once, each scenario in a lab of its own.
func runOne(ctx context.Context, o *options, r *report, t turn, dir string) error {
	r.say("round %d of %d: %s", t.round, o.rounds, t.system)
	for i, play := range o.chosen(t) {
		s, err := newSystem(t.system)
		if err != nil {
			return err
		}
		l, err := newLab(ctx, o, fmt.Sprintf("%s%d", dir, i), slices.Max(o.concurrency), !onOneNode(t.system))
		if err != nil {
			return err
		}
		b := &bench{
			options: o, report: r, round: t.round, name: t.system, system: s, lab: l,
		}
		if err = s.open(ctx, l); err == nil {
			err = b.settle(ctx, settleLimit) // The system's startup is not measured.
		}
		if err == nil {
			err = play(ctx, b)
		}
		s.close()
		if err = errors.Join(err, l.close()); err != nil {
			return err
		}
	}
	return nil
}
