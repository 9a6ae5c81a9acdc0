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
	"time"

	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/internal/kube/apitest"
)

// report has the figures of a run.
type report struct {
	// The fields from Machine to Began are the conditions of the run.
	Machine   machine
	Versions  map[string]string
	Systems   []string
	Scenarios []string
	Pods      int
	Rounds    int
	// Concurrency is how many ADDs there were at a time.
	Concurrency []int
	// Limit is for how long a stage began ADDs, PeerLimit that of Whereabouts.
	Limit     string
	PeerLimit string
	Crowd     int
	Began     time.Time
	Stages    []*stage
	// Turns is how many turns are finished, and Complete how many stages are theirs:
	// those of an interrupted turn follow.
	Turns, Complete int

	options options
	started time.Time
}

// machine describes where the run took place.
type machine struct {
	Cores  int
	Kernel string
	// Load is how many processes wanted to run in the minute before.
	Load float64
}

func newReport(o options) *report {
	return &report{
		Machine: machine{Cores: runtime.NumCPU(), Kernel: driver.Kernel(), Load: load()}, Systems: o.systems, Scenarios: o.scenarios,
		Pods: o.pods, Rounds: o.rounds, Concurrency: o.concurrency, Limit: o.limit.String(), PeerLimit: o.peerLimit.String(), Crowd: o.crowded, Began: time.Now(), options: o, started: time.Now(),
	}
}

// load returns how many processes wanted to run in the last minute, 0 where it is
// not told.
func load() (processes float64) {
	if average, err := os.ReadFile("/proc/loadavg"); err == nil {
		_, _ = fmt.Sscan(string(average), &processes)
	}
	return processes
}

// restLimit is about twice as long as the load of a build takes to fade on two cores.
const restLimit = 3 * time.Minute

// rest waits until the load of earlier work has faded, most often that of the build
// of this program, if the run is one to quote times from. It waits for
// restLimit at most: a machine that has other work is measured as it is, and the
// tables say so.
func (r *report) rest(ctx context.Context) {
	if r.Pods < enoughPods || r.Rounds < enoughRounds || r.Machine.Load <= idleLoad {
		return
	}
	r.say("waiting for the machine to come to rest, for %s at most", restLimit)
	ctx, cancel := context.WithTimeout(ctx, restLimit)
	defer cancel()
	for r.Machine.Load > idleLoad && apitest.Pause(ctx, time.Second) {
		r.Machine.Load = load()
	}
}

// say prints a line of progress.
func (r *report) say(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%7.1fs  %s\n", time.Since(r.started).Seconds(), fmt.Sprintf(format, args...))
}

// add keeps a stage.
func (r *report) add(s *stage) {
	r.Stages = append(r.Stages, s)
	r.say("%s, %s: %d of %d pods in %.1f s, %d failed", s.System, s.title(), s.Done, s.Pods, s.Seconds, s.Failed)
}

// save writes all figures, each latency included, as JSON, and, unless they are
// counts only, the tables for a page.
func (r *report) save() error {
	if r.options.quick {
		return driver.Save(filepath.Join(r.options.out, "quick.json"), r)
	}
	if err := driver.Save(filepath.Join(r.options.out, figuresFile), r); err != nil {
		return err
	}
	return r.savePages()
}

// figuresFile has all figures of a run, from which its tables are made.
const figuresFile = "bench.json"

// heading is that of the page with all tables, which lies beside this file.
const heading = "# All figures of a run\n\n[How to read them](README.md#how-to-read-the-tables)\n"

// savePages writes the tables for people: glance.md has the one that they begin
// with, tables.md all.
func (r *report) savePages() error {
	var glance bytes.Buffer
	tables := bytes.NewBufferString(heading)
	first := r.glance()
	if err := errors.Join(first.markdown(&glance), r.print(tables, (*table).markdown)); err != nil {
		return err
	}
	return errors.Join(
		os.WriteFile(filepath.Join(r.options.out, "glance.md"), glance.Bytes(), 0o644),
		os.WriteFile(filepath.Join(r.options.out, "tables.md"), tables.Bytes(), 0o644))
}

// read returns the run whose figures are in the directory.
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

// renderAgain makes the tables of the run whose figures are in the directory.
func renderAgain(o options, out io.Writer) error {
	r, err := read(o)
	if err != nil {
		return err
	}
	return errors.Join(r.savePages(), r.print(out, (*table).text))
}

// resume takes over the finished turns of an interrupted run. That run must have had
// the same options, apart from the number of rounds and the time to look at idle
// systems, and on the same machine.
func (r *report) resume() error {
	was, err := read(r.options)
	if err != nil {
		return err
	}
	r.Machine.Load, r.Began = was.Machine.Load, was.Began
	r.Stages, r.Turns, r.Complete = was.Stages, was.Turns, was.Complete
	was.Rounds, was.started = r.Rounds, r.started
	if !reflect.DeepEqual(r, was) {
		return fmt.Errorf("the run in %s had other programs, flags or another machine: begin anew without --resume", r.options.out)
	}
	r.Stages = r.Stages[:r.Complete]
	return nil
}
