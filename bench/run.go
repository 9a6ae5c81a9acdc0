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
	err = r.measureAll(ctx, dir)
	// The figures are saved after a failure too, so that --resume can continue from them.
	err = errors.Join(err, r.save())
	err = errors.Join(err, r.print(os.Stdout, (*table).text))
	if err == nil && o.quick {
		err = r.judge(results)
	} else if err == nil && o.previous != "" {
		err = r.judgeAgainstPrevious(results)
	}
	if err != nil {
		return fmt.Errorf("%w (logs are in %s)", err, dir)
	}
	return os.RemoveAll(dir)
}

// measureAll runs the chain and then all turns, except for the parts that a resumed run has finished. It saves the
// figures after each part.
func (r *report) measureAll(ctx context.Context, dir string) error {
	o := &r.options
	r.measureLoad(ctx)
	if slices.Contains(o.scenarios, wholeChain) && !r.ChainFinished {
		if err := runChain(ctx, o, r, filepath.Join(dir, wholeChain)); err != nil {
			return err
		}
		r.ChainFinished = true
	}
	turns := o.turns()
	for _, t := range turns[min(r.Turns, len(turns)):] {
		if err := r.save(); err != nil {
			return err
		}
		if err := runOne(ctx, o, r, t, filepath.Join(dir, fmt.Sprintf("%d%s", t.round, t.system))); err != nil {
			return err
		}
		r.Turns++
		r.Complete = len(r.Stages)
	}
	err := r.measureSuspects(ctx, dir)
	r.measureLoad(ctx)
	return err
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
	for _, name := range o.chosen(t) {
		for i, play := range o.scenario(name) {
			b := &bench{options: o, report: r, round: t.round, name: t.system, scenario: name}
			if err := b.playInNewLab(ctx, fmt.Sprintf("%s-%s%d", dir, name, i), needsCluster(t.system, name), play); err != nil {
				return err
			}
		}
	}
	return nil
}

// playInNewLab starts the system in a lab in dir, and runs one scenario.
func (b *bench) playInNewLab(ctx context.Context, dir string, clustered bool, play scenario) (err error) {
	if b.system, err = b.options.newSystem(b.name); err != nil {
		return err
	}
	if b.lab, err = newLab(b.options, dir, slices.Max(b.options.concurrency)); err != nil {
		return err
	}
	if clustered {
		err = b.lab.serveAudited(ctx)
	}
	if err == nil {
		err = b.system.open(ctx, b.lab)
	}
	if err == nil {
		err = b.settle(ctx, quiet, settleLimit) // The system's startup is not measured.
	}
	if err == nil {
		err = play(ctx, b)
	}
	b.system.close()
	return errors.Join(err, b.lab.close())
}
