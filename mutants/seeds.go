package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

const (
	// simulationPackage has the test that plays a seed.
	simulationPackage = "./agent/sim"
	// findingMark precedes what the judge has found, in the history of a run.
	findingMark = "VIOLATION: "
	// limitPerSeed ends a run that hangs. A seed takes seconds.
	limitPerSeed = 15 * time.Minute
)

// prepareSeeds builds the simulation with all bugs of seeds/, and returns those that the options select.
func prepareSeeds(ctx context.Context, tree string, o options) ([]mutant, trial, error) {
	all, err := readMutants(filepath.Join(tree, "mutants", "seeds"))
	if err != nil {
		return nil, nil, err
	}
	mutants, err := named(all, o.only)
	if err != nil {
		return nil, nil, err
	}
	texts, err := applyWithSwitches(tree, all)
	if err != nil {
		return nil, nil, err
	}
	dir := filepath.Join(scratchOf(tree), "seeds")
	overlay, err := writeOverlay(tree, dir, texts)
	if err != nil {
		return nil, nil, err
	}
	s := simulation{program: filepath.Join(scratchOf(tree), "simulation"), dir: filepath.Join(tree, simulationPackage)}
	fmt.Printf("==> Building the simulation with %d bugs\n", len(all))
	build := exec.CommandContext(ctx, "go", "test", "-c", "-o", s.program, "-overlay", overlay, "-vet=off", "-ldflags=-s -w",
		"-toolexec", filepath.Join(tree, "tools", "fixed-runtime"), simulationPackage)
	build.Dir, build.Stdout, build.Stderr = tree, os.Stdout, os.Stderr
	if err := build.Run(); err != nil {
		return nil, nil, fmt.Errorf("build the simulation with the bugs: %w", err)
	}
	return mutants, (&search{play: s.play, seeds: o.seeds, histories: dir}).try, nil
}

// simulation is the test program that has all bugs.
type simulation struct{ program, dir string }

// game is one run of a seed.
type game struct {
	history string
	failed  bool
}

// finding returns the first line of what the judge has found. It is empty if the run has passed, or failed otherwise.
func (g game) finding() string {
	if !g.failed {
		return ""
	}
	_, rest, _ := strings.Cut(g.history, findingMark)
	line, _, _ := strings.Cut(rest, "\n")
	return line
}

// play plays a seed in the strict mode, with a bug unless its name is empty.
func (s simulation) play(ctx context.Context, bug string, seed int) (game, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, limitPerSeed, fmt.Errorf("it did not end within %v", limitPerSeed))
	defer cancel()
	// Controllers replace files all the time, which is slow on a disk. A run that panics leaves them behind.
	files, err := os.MkdirTemp("/dev/shm", "holdfast-judge")
	if err != nil {
		files, err = os.MkdirTemp("", "holdfast-judge")
	}
	if err != nil {
		return game{}, err
	}
	defer os.RemoveAll(files)
	test := exec.CommandContext(ctx, s.program, "-test.run=^TestSimulation$")
	test.Dir, test.Env = s.dir, append(os.Environ(), "MODE=one", fmt.Sprint("SEED=", seed), switchVariable+"="+bug, "TMPDIR="+files)
	out, err := test.CombinedOutput()
	_, failed := errors.AsType[*exec.ExitError](err)
	if failed {
		err = context.Cause(ctx)
	}
	return game{history: string(out), failed: failed}, err
}

// search plays seeds against bugs.
type search struct {
	play  func(ctx context.Context, bug string, seed int) (game, error)
	seeds int
	// histories is the directory for the history that ends the search for each bug.
	histories string
	// withoutBug maps a seed to a function that plays it once without a bug.
	withoutBug sync.Map
}

// try plays the seeds from 0 until one catches the bug.
func (s *search) try(ctx context.Context, m *mutant) verdict {
	var reached int
	var unsound, broken []int
	for seed := range s.seeds {
		g, err := s.play(ctx, m.name, seed)
		if err != nil {
			return verdict{text: fmt.Sprintf("seed %d: %v", seed, err)}
		}
		if strings.Contains(g.history, reachedLine) {
			reached++
		}
		if !g.failed {
			continue
		}
		control, err := s.playWithoutBug(ctx, seed)
		if err = errors.Join(err, os.WriteFile(filepath.Join(s.histories, m.name+".log"), []byte(g.history), 0o644)); err != nil {
			return verdict{text: fmt.Sprintf("seed %d: %v", seed, err)}
		}
		switch {
		case control.failed:
			unsound = append(unsound, seed)
		case g.finding() == "":
			broken = append(broken, seed)
		default:
			return verdict{caught: true, text: fmt.Sprintf("seed %d: %s", seed, g.finding())}
		}
	}
	text := fmt.Sprintf("it survives %d seeds, of which %d reach it", s.seeds, reached)
	if len(unsound) > 0 {
		text += fmt.Sprintf("; seeds %v fail without a bug too", unsound)
	}
	if len(broken) > 0 {
		text += fmt.Sprintf("; seeds %v fail without a finding of the judge", broken)
	}
	return verdict{text: text}
}

func (s *search) playWithoutBug(ctx context.Context, seed int) (game, error) {
	once, _ := s.withoutBug.LoadOrStore(seed, sync.OnceValues(func() (game, error) { return s.play(ctx, "", seed) }))
	return once.(func() (game, error))()
}
