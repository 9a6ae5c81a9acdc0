package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/holdfast-ipam/holdfast/e2e/testevent"
)

// maxSlowdown is the highest acceptable ratio of a median time to that of the previous build.
const maxSlowdown = 1.25

// comparison is a step that both builds have. They are compared within each round.
type comparison struct {
	*row
	slowdown ratio
}

func (c comparison) isTooSlow() bool { return quantile(c.slowdown, 0.5) >= maxSlowdown }

func (r *report) comparisons() (all []comparison) {
	rows := r.rows()
	for _, x := range rows {
		if previous := find(rows, previousName, x.title()); x.system == holdfastName && previous != nil {
			if slowdown := ratioOf(x, previous, p50); len(slowdown) > 0 {
				all = append(all, comparison{x, slowdown})
			}
		}
	}
	return all
}

// suspect is a scenario in which a step seems too slow.
type suspect struct {
	scenario    string
	concurrency int
}

func (r *report) suspects() (all []suspect) {
	for _, c := range r.comparisons() {
		s := suspect{c.stages[0].Scenario, r.options.concurrency[len(r.options.concurrency)-1]}
		if s.scenario == inPlenty {
			s.concurrency = c.concurrency
		}
		if c.isTooSlow() && !slices.Contains(all, s) {
			all = append(all, s)
		}
	}
	return all
}

// measureSuspects gives each suspect three times as many rounds in all. The speed of a shared machine changes by half
// between two turns, so among many steps one often seems slow by chance. The number of rounds is fixed, and all count:
// to stop at the first good median would let a slow build pass.
func (r *report) measureSuspects(ctx context.Context, dir string) error {
	for i, s := range r.suspects() {
		o := r.options
		o.systems, o.rounds = []string{holdfastName, previousName}, 3*o.rounds
		o.scenarios, o.concurrency = []string{s.scenario}, []int{s.concurrency}
		r.say("%s, %d at a time, seems slower than with the previous build", s.scenario, s.concurrency)
		for _, t := range o.turns()[r.options.rounds*len(o.systems):] {
			if err := runOne(ctx, &o, r, t, filepath.Join(dir, fmt.Sprintf("%d%s%d", t.round, t.system, i))); err != nil {
				return err
			}
		}
	}
	return nil
}

// judgeAgainstPrevious writes a test result for each step that both builds have, and returns an error if Holdfast
// has become too slow in one. The guards stop a drift over several releases.
func (r *report) judgeAgainstPrevious(results *testevent.File) (err error) {
	comparisons := r.comparisons()
	for _, c := range comparisons {
		said, as := fmt.Sprintf("it takes %s times as long as with the previous build, in %d rounds", c.slowdown, len(c.slowdown)), testevent.Pass
		if c.isTooSlow() {
			as, err = testevent.Fail, errors.Join(err, fmt.Errorf("%s: %s", c.title(), said))
		}
		results.End(c.title(), as, said, 0)
	}
	for _, g := range r.guards() {
		said, as := fmt.Sprintf("it is %s, and the limit is %g", g.measured, g.limit), testevent.Pass
		if len(g.measured) > 0 && !g.isReached() {
			as, err = testevent.Fail, errors.Join(err, fmt.Errorf("%s: %s", g.name, said))
		}
		results.End(g.name, as, said, 0)
	}
	if len(comparisons) == 0 {
		return errors.New("no step was measured with both builds")
	}
	return err
}
