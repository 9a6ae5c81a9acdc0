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
	Began     time.Time
	Stages    []*stage
	// Turns counts the finished turns, and Complete counts their stages. Any further stages belong to an
	// interrupted turn.
	Turns, Complete int

	options options
	started time.Time
}

// machine describes the host of the run.
type machine struct {
	Cores  int
	Kernel string
	// Load is the one-minute load average before the run.
	Load float64
}

func newReport(o options) *report {
	return &report{
		Machine: machine{Cores: runtime.NumCPU(), Kernel: driver.Kernel(), Load: load()}, Systems: o.systems, Scenarios: o.scenarios,
		Pods: o.pods, Rounds: o.rounds, Concurrency: o.concurrency, Limit: o.limit.String(), PeerLimit: o.peerLimit.String(), Crowd: o.crowded, Began: time.Now(), options: o, started: time.Now(),
	}
}

// load returns the one-minute load average, or 0 if it is unavailable.
func load() (processes float64) {
	if average, err := os.ReadFile("/proc/loadavg"); err == nil {
		_, _ = fmt.Sscan(string(average), &processes)
	}
	return processes
}

// restLimit is about twice as long as the load of a build takes to fade on two cores.
const restLimit = 3 * time.Minute

// rest waits until the load of earlier work, usually the build of this program, has faded. It waits only if
// the run's times are meant to be quoted, and for restLimit at most. A host that stays busy is measured
// anyway, and the tables say so.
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

// savePages writes the summary table to glance.md, and all tables to tables.md.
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
	r.Machine.Load, r.Began = was.Machine.Load, was.Began
	r.Stages, r.Turns, r.Complete = was.Stages, was.Turns, was.Complete
	was.Rounds, was.started = r.Rounds, r.started
	if !reflect.DeepEqual(r, was) {
		return fmt.Errorf("the run in %s had other programs, flags or another machine: begin anew without --resume", r.options.out)
	}
	r.Stages = r.Stages[:r.Complete]
	return nil
}
