package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-ipam/holdfast/bench/process"
)

// figures is a run of two rounds with three systems.
func figures() *report {
	r := newReport(options{
		systems: []string{holdfastName, hostLocalName, whereaboutsName},
		pods:    10, rounds: 2, limit: time.Minute,
	})
	for round := 1; round <= 2; round++ {
		at := func(system, name string, ms, seconds float64) *stage {
			s := &stage{
				Round: round, System: system, Name: name, Concurrency: 1, Pods: 10, Done: 10,
				Seconds: seconds, Add: []float64{ms, ms}, CPU: map[string]float64{}, Memory: process.Memory{Peak: 30 << 10, Others: 20 << 10},
			}
			r.Stages = append(r.Stages, s)
			return s
		}
		at(holdfastName, amongPlenty, 2, 1)
		at(hostLocalName, amongPlenty, 2, 1)
		at(whereaboutsName, amongPlenty, 100, 20)
		at(holdfastName, asManyAsPods, 5, 1)
		at(holdfastName, samePods, 1, 1)
		at(holdfastName, onItsNode, 1, 1).Requests = []requests{{request{ahead, "get", "ipblocks"}, 10}}
		at(holdfastName, onItsNode+deleted, 1, 1)
		at(holdfastName, ofSmallPools, 5, 1)
		at(holdfastName, ofPools48, 5, 1)
		at(holdfastName, oneOfMany, 5, 1)
		idle := at(holdfastName, unasked, 0, 60)
		idle.Concurrency, idle.Pods, idle.Done, idle.Add = 0, 0, 0, nil
	}
	return r
}

func printed(t table) string {
	var out bytes.Buffer
	_ = t.text(&out) // a buffer takes everything
	return out.String()
}

func TestStepsAreComparedWithinTheirSystem(t *testing.T) {
	for name, want := range map[string]string{
		ofPools8: ofSmallPools, ofPools48 + deleted: ofSmallPools + deleted, oneOfMany + again: alone + again,
		ofSmallPools: "", alone: "", amongPlenty: "",
	} {
		if got := comparedWith(name); got != want {
			t.Errorf("%s is compared with %q, want %q", name, got, want)
		}
	}
	r := figures()
	got := r.besides()
	if len(got.rows) != 1 || got.rows[0][2] != ofSmallPools+", 1 at a time" || got.rows[0][3] != "1.00 (1.00 to 1.00)" {
		t.Errorf("compared:\n%s", printed(got))
	}
}

func TestPageHasAllTablesAndEveryCellInItsColumn(t *testing.T) {
	r := figures()
	r.Stages[0].Errors = map[string]int{"a|b": 1}
	var out bytes.Buffer
	if err := r.print(&out, (*table).markdown); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"\n### Most memory of an agent in MiB\n", "\n| step | of any agent | of all but one |\n|---|---|---|\n",
		"| plenty, 1 at a time | holdfast | 2.0 | 2.0 |", "|  | host-local | 2.0 |", `| 1 | a\|b |`,
		"| one of many pools, 1 at a time | 30.0 | 20.0 |",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
}

func TestSystemIsSaidToLackWhatIsNotMeasuredWithIt(t *testing.T) {
	o := options{scenarios: scenarioNames(), systems: names(), concurrency: []int{1, 10}, extent: wholeExtent}
	for _, name := range names() {
		want := 0
		for _, scenario := range scenarioNames() {
			if scenario != wholeChain && lacks(name, scenario) == "" {
				want++
			}
		}
		if got := len(o.chosen(turn{1, name})); got != want {
			t.Errorf("%s plays %d scenarios, want %d", name, got, want)
		}
	}
	if got, want := len(o.chosen(turn{1, holdfastName})), len(scenarioNames())-1; got != want {
		t.Errorf("holdfast plays %d scenarios, want all %d", got, want)
	}
	for name, fewer := range map[string]int{holdfastName: 3, hostLocalName: 1, whereaboutsName: 2, slicesName: 2} {
		if first, second := o.chosen(turn{1, name}), o.chosen(turn{2, name}); len(second) != len(first)-fewer {
			t.Errorf("%s plays %d scenarios first and %d then, want %d fewer", name, len(first), len(second), fewer)
		}
	}
	r := newReport(o)
	r.Rounds = 2
	for want, told := range map[string]bool{
		"not measured: its addresses": true, "first round only: to it": true, "first round only: it is compared": true, "holdfast not": false,
	} {
		if got := strings.Contains(strings.Join(strings.Fields(printed(r.lacking())), " "), want); got != told {
			t.Errorf("that it says %q is %t:\n%s", want, got, printed(r.lacking()))
		}
	}
}

func TestTimesOfAShortRunOrABusyMachineAreNotForQuoting(t *testing.T) {
	for _, c := range []struct {
		pods, rounds int // finished ones
		load         float64
		warned       bool
	}{{1000, 5, 0.1, false}, {100, 5, 0.1, true}, {1000, 2, 0.1, true}, {1000, 5, 2, true}} {
		r := figures()
		r.BatchPods = enoughBatchPods
		r.Pods, r.Rounds, r.Turns, r.Machine.Load = c.pods, 5, c.rounds*len(r.Systems), c.load
		if got := strings.Contains(r.conditions().note, "say little"); got != c.warned {
			t.Errorf("%+v: warned is %t", c, got)
		}
	}
}

func TestInterruptedRunGoesOnWhereItEnded(t *testing.T) {
	o := options{systems: []string{hostLocalName, holdfastName}, pods: 10, rounds: 2, limit: time.Minute, out: t.TempDir()}
	if err := newReport(o).resume(); err == nil || !strings.Contains(err.Error(), "without --render and --resume") {
		t.Errorf("without figures: %v", err)
	}
	r := newReport(o)
	r.Stages, r.Turns, r.Complete = figures().Stages, 1, 4 // the others are of an unfinished turn
	if err := r.save(); err != nil {
		t.Fatal(err)
	}
	o.rounds = 3
	next := newReport(o)
	if err := next.resume(); err != nil {
		t.Fatal(err)
	}
	if len(next.Stages) != 4 || o.turns()[next.Turns] != (turn{1, holdfastName}) || !next.Began.Equal(r.Began) || next.Rounds != 3 {
		t.Errorf("goes on with %d stages and %v in a run that began %s and has %d rounds", len(next.Stages), o.turns()[next.Turns], next.Began, next.Rounds)
	}
	for name, change := range map[string]func(*options){
		"pods":        func(o *options) { o.pods = 20 },
		"concurrency": func(o *options) { o.concurrency = []int{7} },
	} {
		other := o
		change(&other)
		if err := newReport(other).resume(); err == nil || !strings.Contains(err.Error(), "other programs, flags") {
			t.Errorf("with other %s: %v", name, err)
		}
	}
}

func TestTablesAreMadeAnewOfTheFiguresOfARun(t *testing.T) {
	o := options{
		systems: []string{hostLocalName, holdfastName}, scenarios: []string{inPlenty, inCrowd},
		pods: 10, rounds: 2, limit: time.Minute, out: t.TempDir(),
	}
	if err := Main(t.Context(), []string{"bench", "--render", "--out", o.out}); err == nil || !strings.Contains(err.Error(), "without --render") {
		t.Errorf("without figures: %v", err)
	}
	r := newReport(o)
	r.Stages = figures().Stages
	if err := r.save(); err != nil {
		t.Fatal(err)
	}
	page := filepath.Join(o.out, "tables.md")
	before, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(page); err != nil {
		t.Fatal(err)
	}
	if err := Main(t.Context(), []string{"bench", "--render", "--out", o.out}); err != nil {
		t.Fatal(err)
	}
	after, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(before), string(after)); diff != "" {
		t.Errorf("the page of the figures read back (-first +again):\n%s", diff)
	}
}
