package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-ipam/holdfast/e2e/testevent"
)

// options are the command's flags and arguments.
type options struct {
	results string
	seeds   int
	only    []string
}

func main() {
	var o options
	flag.StringVar(&o.results, "json", "", "write the verdicts to this `file` as go test -json writes outcomes")
	flag.IntVar(&o.seeds, "seeds", 200, "play at most this `number` of seeds against a bug")
	flag.Parse()
	o.only = flag.Args()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o)
	stop()
	if err != nil {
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
	results, err := testevent.Create(o.results, "judge")
	if err != nil {
		return fmt.Errorf("make the file that -json names: %w", err)
	}
	mutants, try, err := prepareSeeds(ctx, tree, o)
	if err == nil {
		err = tryAll(ctx, os.Stdout, results, mutants, try)
	}
	return results.Close(err)
}

func scratchOf(tree string) string { return filepath.Join(tree, "build", "_mutants") }

// verdict is the result of one mutant.
type verdict struct {
	caught bool
	// text says what has caught the bug, or else what was tried.
	text string
}

// trial tries to catch one mutant.
type trial func(context.Context, *mutant) verdict

// tryAll tries the mutants on one worker per core, and prints and records each verdict as it comes. It returns an
// error unless all are caught.
func tryAll(ctx context.Context, out io.Writer, results *testevent.File, mutants []mutant, try trial) error {
	var workers errgroup.Group
	var mu sync.Mutex
	caught, width := 0, 0
	for _, m := range mutants {
		width = max(width, len(m.name))
	}
	workers.SetLimit(runtime.NumCPU())
	for _, m := range mutants {
		workers.Go(func() error {
			began := time.Now()
			v := try(ctx, &m)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			mu.Lock()
			defer mu.Unlock()
			as, text := testevent.Fail, "NOT CAUGHT: "+v.text
			if v.caught {
				as, text, caught = testevent.Pass, "caught by "+v.text, caught+1
			}
			fmt.Fprintf(out, "%-*s %4.0f s  %s\n", width, m.name, time.Since(began).Seconds(), text)
			results.End(m.name, as, text, time.Since(began))
			return nil
		})
	}
	if err := workers.Wait(); err != nil {
		return err
	}
	fmt.Fprintf(out, "%d bugs, %d caught\n", len(mutants), caught)
	if caught < len(mutants) {
		return fmt.Errorf("%d not caught: sharpen the check, or correct the patch", len(mutants)-caught)
	}
	return nil
}
