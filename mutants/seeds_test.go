package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAllBugsForTheSeedsCanBePlantedTogetherInThisTree(t *testing.T) {
	mutants, err := readMutants("seeds")
	if err != nil || len(mutants) == 0 {
		t.Fatalf("%d bugs: %v", len(mutants), err)
	}
	if _, err := applyWithSwitches("..", mutants); err != nil {
		t.Error(err)
	}
}

func TestBugWithoutASwitchIsRefused(t *testing.T) {
	dir, m := tree(t, "silence\n")
	if _, err := applyWithSwitches(dir, []mutant{m}); err == nil || !strings.Contains(err.Error(), "without PLANTED") {
		t.Errorf("got %v", err)
	}
}

func TestOnlyAFindingThatNeedsTheBugCatchesIt(t *testing.T) {
	found := game{history: reachedLine + "\n12:00 VIOLATION: two pods have it\nthe state is", failed: true}
	panicked := game{history: "panic: oh", failed: true}
	for _, c := range []struct {
		claim               string
		withBug, withoutBug map[int]game
		want                verdict
	}{
		{"the first finding catches", map[int]game{1: found, 2: found}, nil, verdict{true, "seed 1: two pods have it"}},
		{"a seed beyond the limit is not played", map[int]game{0: {history: reachedLine}, 3: found}, nil,
			verdict{false, "it survives 3 seeds, of which 1 reach it"}},
		{"a panic is no finding", map[int]game{1: panicked}, nil,
			verdict{false, "it survives 3 seeds, of which 0 reach it; seeds [1] fail without a finding of the judge"}},
		{"a seed that fails anyway proves nothing", map[int]game{0: found}, map[int]game{0: panicked},
			verdict{false, "it survives 3 seeds, of which 1 reach it; seeds [0] fail without a bug too"}},
		{"the search goes on behind such seeds", map[int]game{0: found, 1: panicked, 2: found}, map[int]game{0: found},
			verdict{true, "seed 2: two pods have it"}},
	} {
		s := search{seeds: 3, histories: t.TempDir(), play: func(_ context.Context, bug string, seed int) (game, error) {
			return map[string]map[int]game{"bug": c.withBug, "": c.withoutBug}[bug][seed], nil
		}}
		got := s.try(t.Context(), &mutant{name: "bug"})
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.claim, got, c.want)
		}
		if history, err := os.ReadFile(filepath.Join(s.histories, "bug.log")); got.caught && string(history) != found.history {
			t.Errorf("%s: the history is %q, %v", c.claim, history, err)
		}
	}
}

func TestRunThatDoesNotEndCatchesNothing(t *testing.T) {
	s := search{seeds: 3, histories: t.TempDir(), play: func(context.Context, string, int) (game, error) {
		return game{history: "VIOLATION: late", failed: true}, errors.New("it did not end")
	}}
	if got := s.try(t.Context(), &mutant{name: "bug"}); got.caught {
		t.Errorf("got %+v", got)
	}
}
