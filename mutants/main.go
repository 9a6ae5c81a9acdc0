package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-ipam/holdfast/e2e/testevent"
	"github.com/holdfast-ipam/holdfast/internal/lot"
)

// verdict is the result of one mutant.
type verdict struct {
	caughtBy []string
	missedBy []string
	err      error
	took     time.Duration
}

// caught reports whether every test that completed detected the bug. A test that did not run, because the bug
// made an earlier test panic, does not count as a miss.
func (v *verdict) caught() bool {
	return v.err == nil && len(v.caughtBy) > 0 && len(v.missedBy) == 0
}

// outcome returns the verdict as the outcome of a test, and the reason for it.
func (v *verdict) outcome() (as testevent.Outcome, why string) {
	switch {
	case v.err != nil:
		first, _, _ := strings.Cut(v.err.Error(), "\n")
		return testevent.Fail, first
	case !v.caught():
		return testevent.Fail, "missed by " + strings.Join(v.missedBy, ", ")
	}
	return testevent.Pass, "caught by " + strings.Join(v.caughtBy, ", ")
}

// options are the command's flags and arguments.
type options struct {
	results, since string
	most           int
	share          lot.Share
	only           []string
}

func main() {
	o := options{share: lot.Share{Number: 1, Of: 1}}
	flag.StringVar(&o.results, "json", "", "write the verdicts to this `file` as go test -json writes outcomes")
	flag.StringVar(&o.since, "since", "", "plant only the bugs in files that differ between this `revision` and HEAD, or a few where there are none")
	flag.IntVar(&o.most, "most", 0, "plant at most this `number` of bugs, which the commit selects")
	flag.Func("share", "plant only this `share` of the bugs, such as 2/3", func(text string) (err error) {
		o.share, err = lot.ParseShare(text)
		return err
	})
	flag.Parse()
	o.only = flag.Args()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// run plants the bugs that the options select, and records the outcome.
func run(ctx context.Context, o options) error {
	tree, err := os.Getwd() // `go run ./mutants` runs at the top of the tree.
	if err != nil {
		return err
	}
	results, err := testevent.Create(o.results, "mutants")
	if err != nil {
		return fmt.Errorf("make the file that -json names: %w", err)
	}
	return results.Close(museum(ctx, tree, o, results))
}

// choose returns the mutants to plant. Every patch must apply, even if it is not selected.
func choose(ctx context.Context, tree string, o options) ([]mutant, error) {
	all, err := readMutants(filepath.Join(tree, "mutants"))
	if err == nil {
		err = applicable(tree, all)
	}
	if err != nil {
		return nil, err
	}
	switch {
	case len(o.only) > 0:
		all, err = named(all, o.only)
	case o.since != "":
		var why string
		all, why = since(ctx, tree, o.since, all)
		fmt.Println(why)
	}
	return shareOf(atMost(ctx, tree, o.most, all), o.share), err
}

// museum plants mutants, and returns an error unless each mutant is caught by every test that it names.
func museum(ctx context.Context, tree string, o options, results *testevent.File) error {
	mutants, err := choose(ctx, tree, o)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := sound(ctx, tree, mutants); err != nil {
		return err
	}
	fmt.Printf("Without a bug, every test passes (%.0f s).\n\n", time.Since(began).Seconds())
	fmt.Printf("%-30s %-7s %5s  %s\n", "BUG", "", "SECS", "WHAT IT IS, AND WHICH TEST SAYS SO")
	verdicts := plantAll(ctx, tree, mutants, results)
	return summarize(mutants, verdicts, time.Since(began))
}

// summarize prints how many bugs were caught. Its error says whether to fix a patch, a test or a label.
func summarize(mutants []mutant, verdicts []verdict, took time.Duration) error {
	missed, broken := 0, 0
	for i, v := range verdicts {
		switch {
		case v.err != nil:
			broken++
			fmt.Fprintf(os.Stderr, "\n%s: %v\n", mutants[i].name, v.err)
		case !v.caught():
			missed++
		}
	}
	fmt.Printf("\n%d bugs, %d caught, %d missed, %d not planted, %.0f s\n",
		len(mutants), len(mutants)-missed-broken, missed, broken, took.Seconds())
	switch {
	case broken > 0:
		return errors.New("mend the patches that could not be planted, see above")
	case missed > 0:
		return errors.New("write the test that catches it beside the code that it breaks, or correct its label")
	}
	return nil
}

// plantAll plants the mutants on one worker per core, and prints and records the verdicts in order.
func plantAll(ctx context.Context, tree string, mutants []mutant, results *testevent.File) []verdict {
	verdicts := make([]verdict, len(mutants))
	done := make([]chan struct{}, len(mutants))
	next := make(chan int)
	var tracks sync.WaitGroup
	for i := range mutants {
		done[i] = make(chan struct{})
	}
	for range runtime.NumCPU() {
		tracks.Go(func() {
			for i := range next {
				verdicts[i] = try(ctx, tree, &mutants[i])
				close(done[i])
			}
		})
	}
	tracks.Go(func() {
		for i := range mutants {
			next <- i
		}
		close(next)
	})
	for i := range mutants {
		<-done[i]
		show(&mutants[i], &verdicts[i])
		as, why := verdicts[i].outcome()
		results.End(mutants[i].name, as, why, verdicts[i].took)
	}
	tracks.Wait()
	return verdicts
}

// try plants one mutant and runs its tests.
func try(ctx context.Context, tree string, m *mutant) (v verdict) {
	begun := time.Now()
	defer func() { v.took = time.Since(begun) }()
	overlay, err := m.plant(tree, filepath.Join(tree, "build", "_mutants"))
	if err != nil {
		return verdict{err: err}
	}
	for _, s := range m.tests {
		o, err := runSuite(ctx, tree, overlay, s)
		if err != nil {
			return verdict{err: err}
		}
		v.caughtBy = append(v.caughtBy, o.failed...)
		v.missedBy = append(v.missedBy, o.passed...)
	}
	return v
}

func show(m *mutant, v *verdict) {
	result := "caught"
	switch {
	case v.err != nil:
		result = "ERROR"
	case !v.caught():
		result = "MISSED"
	}
	fmt.Printf("%-30s %-7s %5.1f  %s\n", m.name, result, v.took.Seconds(), m.bug)
	const indent = 46
	if len(v.caughtBy) > 0 {
		fmt.Printf("%*s%s\n", indent, "", strings.Join(v.caughtBy, ", "))
	}
	if len(v.missedBy) > 0 {
		fmt.Printf("%*smissed by %s\n", indent, "", strings.Join(v.missedBy, ", "))
	}
}
