package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// runner runs parts in a tree.
type runner struct {
	dir string
	out io.Writer
}

// ending is what became of a part.
type ending struct {
	part    string
	took    time.Duration
	results []result
}

// runPlan runs all parts of a plan, and prints the summary.
func (r *runner) runPlan(ctx context.Context, p plan) error {
	began := time.Now()
	front := r.runAll(ctx, []part{p.first}, r.runInFront)
	var beside []ending
	var computing sync.WaitGroup
	computing.Go(func() { beside = r.runAll(ctx, p.beside, r.runBeside) })
	front = append(front, r.runAll(ctx, p.front, r.runInFront)...)
	computing.Wait()
	r.pauseCluster(ctx, false)
	for _, e := range beside {
		if e.count().failed > 0 {
			output, _ := os.ReadFile(r.logOf(e.part)) // The summary reports a part that could not begin.
			fmt.Fprintf(r.out, "==> %s has failed in the background:\n%s", e.part, output)
		}
	}
	err := summarize(r.out, front, beside, time.Since(began))
	if ctx.Err() != nil {
		return errors.New("the run was interrupted")
	}
	return err
}

func (r *runner) runAll(ctx context.Context, parts []part, run func(context.Context, part) ending) (ended []ending) {
	for _, p := range parts {
		if ctx.Err() == nil {
			ended = append(ended, run(ctx, p))
		}
	}
	return ended
}

func (r *runner) runInFront(ctx context.Context, p part) ending {
	r.pauseCluster(ctx, !p.usesCluster)
	fmt.Fprintln(r.out, "==> make", strings.Join(p.make, " "))
	return r.runPart(ctx, p, r.out, "make")
}

func (r *runner) runBeside(ctx context.Context, p part) ending {
	// Where the kernel groups processes by session, only the priority of the group counts against the cluster.
	return r.runPart(ctx, p, io.Discard, "sh", "-c", `(echo 19 >/proc/self/autogroup) 2>/dev/null; exec nice -n 19 make "$@"`, "sh")
}

// pauseCluster pauses or resumes the kind cluster, also after an interruption. A failure costs only time.
func (r *runner) pauseCluster(ctx context.Context, pause bool) {
	cmd := exec.CommandContext(context.WithoutCancel(ctx), "kind/pause")
	if !pause {
		cmd.Args = append(cmd.Args, "--resume")
	}
	cmd.Dir, cmd.Stdout, cmd.Stderr = r.dir, r.out, r.out
	if err := cmd.Run(); err != nil {
		fmt.Fprintf(r.out, "==> %s: %v\n", cmd, err)
	}
}

func (r *runner) resultsOf(part string) string { return filepath.Join(r.dir, "build", "test", part) }
func (r *runner) logOf(part string) string     { return filepath.Join(r.resultsOf(part), "log") }

// runPart runs a part by a command that takes make's arguments, and reads its results.
func (r *runner) runPart(ctx context.Context, p part, out io.Writer, command ...string) ending {
	began := time.Now()
	err := r.make(ctx, p, out, command)
	e := ending{part: p.name, took: time.Since(began), results: loadAll(r.resultsOf(p.name))}
	err = errors.Join(err, logSkipped(r.logOf(p.name), e.results))
	switch {
	case err != nil && e.count().failed == 0:
		e.results = append(e.results, result{pkg: "make", test: p.name, outcome: failed, reason: fmt.Sprintf("%v, see %s", err, r.logOf(p.name))})
	case len(e.results) == 0: // A part that writes no results counts as one case.
		e.results = []result{{pkg: "make", test: p.name, outcome: passed}}
	}
	return e
}

// endingTime is how long an interrupted part may take to clean up.
const endingTime = 30 * time.Second

func (r *runner) make(ctx context.Context, p part, out io.Writer, command []string) error {
	results, err := filepath.Abs(r.resultsOf(p.name))
	if err == nil {
		err = errors.Join(os.RemoveAll(results), os.MkdirAll(results, 0o755))
	}
	if err != nil {
		return err
	}
	log, err := os.Create(r.logOf(p.name))
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.CommandContext(ctx, command[0], slices.Concat(command[1:], []string{"--no-print-directory", "RESULTS=" + results}, p.make)...)
	cmd.Dir, cmd.Env, cmd.Stdout = r.dir, withoutSelections(os.Environ()), io.MultiWriter(log, out)
	cmd.Stderr = cmd.Stdout
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel, cmd.WaitDelay = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }, endingTime
	return cmd.Run()
}

// withoutSelections removes the variables that select what a target checks. Only the plan sets them, or a part
// could pass on less than it stands for.
func withoutSelections(env []string) []string {
	selections := strings.Fields(`MAKEFLAGS MAKEOVERRIDES MFLAGS BASE EXTRA FOCUS FORBID FROM LONG MINUTES MODE NETWORK ONLY PACKAGES
		RUN RUNS SEED SEEDS SHARE SHORT SKIP SUITES TIME WITHOUT`)
	return slices.DeleteFunc(env, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(selections, name)
	})
}
