//go:build e2e

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/e2e/rota"
)

// addedScenarios is the environment variable with the names of the scenarios that run despite -short.
const addedScenarios = "HOLDFAST_E2E_ADDED"

// addScenarios selects further scenarios for the time in EXTRA. BASE is the revision before the change.
func addScenarios(ctx context.Context) error {
	if os.Getenv("EXTRA") == "" {
		return nil
	}
	within, err := time.ParseDuration(os.Getenv("EXTRA"))
	if err != nil {
		return fmt.Errorf("EXTRA: %w", err)
	}
	all, err := rota.Read("..")
	if err != nil {
		return err
	}
	// Without git, no file counts as changed.
	changed, _ := exec.CommandContext(ctx, "git", "diff", "--name-only", "--end-of-options", cmp.Or(os.Getenv("BASE"), "HEAD^"), "--").Output()
	commit, _ := exec.CommandContext(ctx, "git", "rev-parse", "HEAD").Output()
	names := rota.Select(all, strings.Fields(string(changed)), rota.Passes(historyFile()), string(commit), within)
	fmt.Printf("%d of %d further scenarios fit into %s: %s\n", len(names), len(all), within, strings.Join(names, " "))
	return os.Setenv(addedScenarios, strings.Join(names, " "))
}

// historyFile returns the path of the file that records when each scenario last passed on this host.
func historyFile() string {
	state := cmp.Or(os.Getenv("XDG_STATE_HOME"), filepath.Join(cmp.Or(os.Getenv("HOME"), os.TempDir()), ".local", "state"))
	return filepath.Join(state, "holdfast", "scenarios.json")
}

// skipShort skips a scenario with -short, unless the rota has added it.
func skipShort(t *testing.T) {
	t.Helper()
	name, _, _ := strings.Cut(t.Name(), "/")
	if testing.Short() && !slices.Contains(strings.Fields(os.Getenv(addedScenarios)), name) {
		t.Skip("it is not its turn: make e2e and make soak run it")
	}
}

// recordPasses adds the scenarios that passed to the history. A scenario with subtests gets no time,
// because the outcomes lack the time of its setup.
func recordPasses(outcomes []outcome) error {
	passes, failed := map[string]rota.Pass{}, []string{}
	for _, o := range outcomes {
		name, subtest, _ := strings.Cut(o.Name, "/")
		pass := rota.Pass{At: time.Now()}
		if subtest == "" {
			pass.Took = time.Duration(o.Seconds * float64(time.Second))
		}
		if passes[name] = pass; o.Result != "passed" {
			failed = append(failed, name)
		}
	}
	for _, name := range failed {
		delete(passes, name)
	}
	return rota.Record(historyFile(), passes)
}
