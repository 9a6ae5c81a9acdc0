package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/health"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
)

const (
	// statusPollInterval is how often `status --wait` reads the cluster.
	statusPollInterval = 2 * time.Second
	// maxLacksInTable limits the lines about nodes in the default output.
	maxLacksInTable = 20
)

func (s *cliSession) newStatusCommand(version string) *cobra.Command {
	wait, timeout := false, 5*time.Minute
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show whether agents, Multus, controller and webhook run",
		Long: "Show whether the agents, Multus, the controller and the webhook run, with their versions, and which nodes lack\n" +
			"what. It changes nothing: the webhook is tried with a pool in a dry run.\n\n" +
			"Exit codes: 0 if all of them work, 1 if one does not, 2 if something could not be read.",
		Example: `  # Does Holdfast run?
  kubectl holdfast status
  # After an installation or an upgrade
  kubectl holdfast status --wait --timeout 10m`,
		Args: requireArgs(0, 0, "--wait"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !wait {
				timeout = 0
			}
			report, err := s.awaitStatus(cmd.Context(), timeout)
			if err == nil {
				err = s.printStatus(report, version)
			}
			switch {
			case err != nil:
				return &exitError{exitIncomplete, err}
			case report.Has(health.Failing):
				return &exitError{code: exitFailed}
			case report.Has(health.Unknown):
				return &exitError{code: exitIncomplete}
			}
			return nil
		},
	}
	s.addOutputFlags(cmd)
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until all of them work")
	cmd.Flags().DurationVar(&timeout, "timeout", timeout, "how long --wait waits")
	return cmd
}

// awaitStatus reads the cluster until nothing fails, or the time is over. It also waits for an installation to begin, and for
// an API server that is away.
func (s *cliSession) awaitStatus(ctx context.Context, timeout time.Duration) (report *health.Report, err error) {
	r, err := s.newClusterReader()
	if err != nil {
		return nil, err
	}
	if !s.errOut.IsTerminal { // A log gets each reason at once.
		lastSaid := ""
		return pollStatus(ctx, r, timeout, func(text string) {
			if text != lastSaid {
				s.errOut.Line(text)
			}
			lastSaid = text
		})
	}
	s.withProgress(func(step func(string)) { report, err = pollStatus(ctx, r, timeout, step) })
	return report, err
}

func pollStatus(ctx context.Context, r *reader.Reader, timeout time.Duration, step func(string)) (*health.Report, error) {
	for end := time.Now().Add(timeout); ; r = r.Again() {
		var report *health.Report
		cluster, err := r.ReadHealth(ctx)
		if err == nil {
			report = new(health.Judge(cluster))
		}
		if works := err == nil && !report.Has(health.Failing) && !report.IsSlow; works || !time.Now().Before(end) {
			return report, err
		}
		step("waiting: " + describeWait(report, err))
		if !clock.Sleep(ctx, min(statusPollInterval, time.Until(end)), nil) {
			return nil, errors.New("the wait was interrupted")
		}
	}
}

// describeWait names the first component that fails.
func describeWait(report *health.Report, err error) string {
	if err != nil {
		return err.Error()
	}
	for _, c := range report.Components {
		if c.Verdict == health.Failing && c.Ready < c.Wanted {
			return fmt.Sprintf("%s is ready on %d of %d nodes", c.Name, c.Ready, c.Wanted)
		} else if c.Verdict == health.Failing || c.Name == health.Webhook && report.IsSlow {
			return c.Name + ": " + c.Detail
		}
	}
	return ""
}

func (s *cliSession) printStatus(report *health.Report, version string) error {
	a := commandOutput{
		kind: "Status", items: "components",
		fields: struct {
			*health.Report
			ClientVersion string `json:"clientVersion"`
		}{report, version},
		columns: []tableColumn{{name: "COMPONENT"}, {name: "STATUS", tone: toneOfVerdict}, {name: "READY"}, {name: "VERSION"}, {name: "DETAIL"}},
	}
	for _, c := range report.Components {
		ready := "-"
		if c.Wanted > 0 {
			ready = fmt.Sprintf("%d/%d", c.Ready, c.Wanted)
		}
		a.names = append(a.names, c.Name)
		a.rows = append(a.rows, []string{c.Name, string(c.Verdict), ready, cmp.Or(c.FormatVersions(), "-"), cmp.Or(c.Detail, "-")})
	}
	a.rows = append(a.rows, []string{"this plugin", string(health.OK), "-", version, "-"})
	if err := s.printInOutputFormat(a); err != nil || !s.printsTable() || len(report.Nodes) == 0 {
		return err
	}
	lacks := slices.Clone(report.Nodes)
	slices.SortStableFunc(lacks, func(x, y health.Lack) int { return strings.Compare(fmt.Sprint(x.IsIntended), fmt.Sprint(y.IsIntended)) })
	lacks = lacks[:s.countShown(len(lacks), maxLacksInTable)]
	fmt.Fprintln(s.out)
	for _, lack := range lacks {
		s.out.Wrap("", 2, lack.String())
	}
	if more := len(report.Nodes) - len(lacks); more > 0 {
		s.out.Line(fmt.Sprintf("-o wide lists %d more.", more))
	}
	return nil
}
