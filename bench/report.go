package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/bench/process"
)

// report holds the figures of a run.
type report struct {
	// The fields from Machine to Began are the conditions of the run.
	Machine   machine
	Versions  map[string]string
	Systems   []string
	Scenarios []string
	Pods      int
	Rounds    int
	// Concurrency lists the numbers of concurrent ADDs.
	Concurrency []int
	// Limit is how long a stage kept starting ADDs. PeerLimit is the same limit for Whereabouts.
	Limit     string
	PeerLimit string
	Crowd     int
	Extent    string
	// ChainConcurrency, Running and BatchPods are the sizes of the scenario "chain".
	ChainConcurrency, Running []int
	BatchPods                 int
	Began                     time.Time
	// Chain has the figures of the scenario "chain", and Stages the figures of all others.
	Chain         []*batch
	ChainFinished bool
	Stages        []*stage
	// Turns counts the finished turns, and Complete counts their stages. Any further stages belong to an
	// interrupted turn.
	Turns, Complete int

	options options
	started time.Time
	// coresAtStart is read when this process begins to measure.
	coresAtStart process.CoreTimes
}

// machine describes the host of the run.
type machine struct {
	Cores  int
	Kernel string
	// Load is the number of cores that other work kept busy before or after the run, whichever is higher.
	Load float64
	// Stolen is the share of the cores' working time that the hypervisor has withheld during the run.
	Stolen float64
}

func newReport(o options) *report {
	return &report{
		Machine: machine{Cores: runtime.NumCPU(), Kernel: driver.Kernel()}, Systems: o.systems, Scenarios: o.scenarios,
		Pods: o.pods, Rounds: o.rounds, Concurrency: o.concurrency, Limit: o.limit.String(), PeerLimit: o.peerLimit.String(), Crowd: o.crowded,
		Extent: o.extent, ChainConcurrency: o.chainConcurrency, Running: o.running, BatchPods: o.batchPods, Began: time.Now(), options: o, started: time.Now(),
	}
}

// restLimit is how long a run waits for other work on the host to end, such as the build of this program.
const restLimit = 10 * time.Second

// measureLoad records the host's other work, while nothing of the benchmark runs. A host that stays busy is
// measured anyway, and the tables say so.
func (r *report) measureLoad(ctx context.Context) {
	if r.options.quick {
		return
	}
	if r.coresAtStart == (process.CoreTimes{}) {
		r.coresAtStart = process.ReadCoreTimes()
	} else {
		r.Machine.Stolen = process.ReadCoreTimes().StolenSince(r.coresAtStart)
	}
	process.AwaitIdle(ctx, idleLoad, restLimit)
	load := process.BusyCores(2 * time.Second)
	r.Machine.Load = max(r.Machine.Load, load)
	if load > idleLoad {
		r.say("other work keeps %.1f cores busy: the times of this run will say little", load)
	}
}

// say prints a line of progress.
func (r *report) say(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%7.1fs  %s\n", time.Since(r.started).Seconds(), fmt.Sprintf(format, args...))
}

// add appends a stage to the report.
func (r *report) add(s *stage) {
	r.Stages = append(r.Stages, s)
	r.say("%s, %s: %d of %d pods in %.1f s, %d failed", s.System, s.title(), s.Done, s.Pods, s.Seconds, s.Failed)
}

// save writes all figures as JSON, including each latency. Unless the run only counted requests, save also
// writes the Markdown tables.
func (r *report) save() error {
	if r.options.quick {
		return driver.Save(filepath.Join(r.options.out, "quick.json"), r)
	}
	if err := driver.Save(filepath.Join(r.options.out, figuresFile), r); err != nil {
		return err
	}
	return r.savePages()
}

// figuresFile stores all figures of a run. The tables are generated from it.
const figuresFile = "bench.json"

// heading begins tables.md, the page with all tables.
const heading = "# All figures of a run\n\n[How to read them](README.md#how-to-read-the-tables)\n"

// savePages writes all tables to tables.md, and the manual's table to [manualFile]. If the run is
// not fit for the manual, savePages removes that file, so that `make bench-docs` refuses the run.
func (r *report) savePages() error {
	tables := bytes.NewBufferString(heading)
	err := errors.Join(r.print(tables, (*table).markdown), os.WriteFile(filepath.Join(r.options.out, "tables.md"), tables.Bytes(), 0o644))
	path := filepath.Join(r.options.out, manualFile)
	if !r.fitsManual() {
		return errors.Join(err, os.RemoveAll(path))
	}
	var text bytes.Buffer
	t := r.manualTable()
	return errors.Join(err, t.markdown(&text), os.WriteFile(path, append(text.Bytes(), '\n'), 0o644))
}

// fitsManual reports whether the run's times may be quoted, and the run has all that the manual shows.
func (r *report) fitsManual() bool {
	for _, name := range []string{wholeChain, inPlenty, inScarcity, holdfastName, hostLocalName, whereaboutsName} {
		if !slices.Contains(r.Scenarios, name) && !slices.Contains(r.Systems, name) {
			return false
		}
	}
	return r.quotable() && r.ChainFinished && r.finished() == r.Rounds && r.Extent != goalsExtent
}

// read loads the report that is saved in the output directory.
func read(o options) (*report, error) {
	text, err := os.ReadFile(filepath.Join(o.out, figuresFile))
	if err != nil {
		return nil, fmt.Errorf("no figures yet, run it without --render and --resume first: %w", err)
	}
	r := &report{options: o}
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("%s/%s: %w", o.out, figuresFile, err)
	}
	return r, nil
}

// renderAgain regenerates the tables from the saved report.
func renderAgain(o options, out io.Writer) error {
	r, err := read(o)
	if err != nil {
		return err
	}
	return errors.Join(r.savePages(), r.print(out, (*table).text))
}

// resume loads the finished turns of an interrupted run. That run must have used the same host and options,
// except for the number of rounds and the idle time.
func (r *report) resume() error {
	was, err := read(r.options)
	if err != nil {
		return err
	}
	r.Machine.Load, r.Machine.Stolen, r.Began = was.Machine.Load, was.Machine.Stolen, was.Began
	r.Stages, r.Turns, r.Complete = was.Stages, was.Turns, was.Complete
	r.Chain, r.ChainFinished = was.Chain, was.ChainFinished
	was.Rounds, was.started = r.Rounds, r.started
	if !reflect.DeepEqual(r, was) {
		return fmt.Errorf("the run in %s had other programs, flags or another machine: begin anew without --resume", r.options.out)
	}
	r.Stages = r.Stages[:r.Complete]
	if !r.ChainFinished {
		r.Chain = nil
	}
	return nil
}
