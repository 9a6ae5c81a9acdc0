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

// skipShort skips a scenario with -short, unless the rota has added it. If the scenario passes, its time from
// the first call goes into the history.
func skipShort(t *testing.T) {
	t.Helper()
	if strings.Contains(t.Name(), "/") {
		return // The parent test has called it.
	}
	if testing.Short() && !slices.Contains(strings.Fields(os.Getenv(addedScenarios)), t.Name()) {
		t.Skip("it is not its turn: make e2e and make soak run it")
	}
	started := time.Now()
	t.Cleanup(func() {
		if t.Failed() || t.Skipped() {
			return
		}
		if err := rota.Record(historyFile(), map[string]rota.Pass{t.Name(): {At: time.Now(), Took: time.Since(started)}}); err != nil {
			t.Logf("write the rota's history: %v", err)
		}
	})
}
