//go:build e2e

package e2e

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/e2e/rota"
	"github.com/holdfast-ipam/holdfast/internal/testing/draw"
)

// selectScenarios sets -run to the scenarios that -short or SHARE ask for, unless -run is set.
func selectScenarios(ctx context.Context) error {
	flag.Parse()
	run, share := flag.Lookup("test.run").Value, os.Getenv("SHARE")
	if isWhole := share == "" && !testing.Short(); isWhole || run.String() != "" {
		return nil
	}
	all, err := rota.Read("..")
	if err != nil {
		return err
	}
	var names []string
	if share != "" {
		names, err = selectShare(all, share)
	} else {
		names, err = selectShort(ctx, all)
	}
	if err != nil {
		return err
	}
	fmt.Printf("%d of %d scenarios run, and make soak runs all: %s\n", len(names), len(all), strings.Join(names, " "))
	return run.Set("^(" + strings.Join(names, "|") + ")$")
}

func selectShare(all []rota.Scenario, text string) ([]string, error) {
	share, err := draw.ParseShare(text)
	if err != nil {
		return nil, fmt.Errorf("SHARE: %w", err)
	}
	return rota.Share(all, share), nil
}

// selectShort adds further scenarios for the stated time in EXTRA. BASE is the revision before the change.
func selectShort(ctx context.Context, all []rota.Scenario) ([]string, error) {
	extra, err := time.ParseDuration(cmp.Or(os.Getenv("EXTRA"), "0"))
	if err != nil {
		return nil, fmt.Errorf("EXTRA: %w", err)
	}
	// Without git, no file counts as changed.
	changed, _ := exec.CommandContext(ctx, "git", "diff", "--name-only", "--no-renames", "--end-of-options", cmp.Or(os.Getenv("BASE"), "HEAD^"), "--").Output()
	commit, _ := exec.CommandContext(ctx, "git", "rev-parse", "HEAD").Output()
	return rota.Short(all, strings.Fields(string(changed)), string(commit), extra), nil
}
