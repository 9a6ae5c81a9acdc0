package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/holdfast-ipam/holdfast/internal/feature/takeover"
)

func (s *cliSession) newTakeoverCommand() *cobra.Command {
	var options takeover.Options
	var dry dryRun
	valuesPath, format := "", "table"
	cmd := &cobra.Command{
		Use:   "takeover",
		Short: "Prepare a cluster for Holdfast in place of Spiderpool, or the other way round",
		Long: "List what stays, what differs and what is not supported, and make the changes that the next IPAM needs before it\n" +
			"is installed. The command covers all namespaces, deletes no object, and may be repeated.\n\n" +
			"For Holdfast, it replaces Spiderpool's CRDs, and removes the finalizer of SpiderSubnets and the references by which they\n" +
			"own pools. It changes nothing while stored objects have fields that Holdfast's CRDs would drop. With --back, it writes\n" +
			"the status, finalizers, owners and labels that Spiderpool needs, and changes nothing while Holdfast is installed.\n" +
			"Neither changes anything while Spiderpool is installed, or if something could not be read.\n\n" +
			"Exit codes: 0 if nothing is in the way, 1 if a finding is needed or unsupported, 2 if something could not be read.",
		Example: `  # What would a switch from Spiderpool mean?
  kubectl holdfast takeover --dry-run --values spiderpool-values.yaml
  # Between helm uninstall spiderpool and helm install holdfast
  kubectl holdfast takeover`,
		Args: requireArgs(0, 0, "--dry-run"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			options.DryRun = dry.isSet()
			code, err := s.runTakeover(cmd.Context(), options, valuesPath, format)
			if err != nil {
				return &exitError{takeover.ExitReviewIncomplete, err}
			}
			if code != takeover.ExitReady {
				return &exitError{code: code}
			}
			return nil
		},
	}
	flags := cmd.Flags()
	addDryRunFlag(cmd, &dry)
	flags.BoolVar(&options.Back, "back", false, "prepare the cluster for Spiderpool in place of Holdfast")
	flags.BoolVar(&options.DropUnknownFields, "drop-unknown-fields", false, "replace the CRDs although that loses the fields which --dry-run names")
	flags.StringVar(&valuesPath, "values", "", "`path` of a values file of Spiderpool's chart, to be judged for Holdfast's")
	flags.StringVarP(&format, "output", "o", format, "`format`: table or json")
	completeFlag(cmd, "output", fixedWords("table", "json"))
	return cmd
}

func (s *cliSession) runTakeover(ctx context.Context, o takeover.Options, valuesPath, format string) (code int, err error) {
	if o.JSON = format == "json"; !o.JSON && format != "table" {
		return 0, fmt.Errorf("there is no output format %q: type -o table or json", format)
	}
	if valuesPath != "" {
		if o.Values, err = os.ReadFile(valuesPath); err != nil {
			return 0, fmt.Errorf("read --values: %w", err)
		}
	}
	if o.API, err = s.restConfig(); err != nil {
		return 0, err
	}
	var report *takeover.Report
	s.withProgress(func(step func(string)) { report, err = takeover.Prepare(ctx, o, step) })
	if report == nil {
		return 0, err
	}
	if o.JSON || !s.out.IsTerminal {
		return report.ExitCode(), errors.Join(err, report.Write(s.out, o.JSON))
	}
	a := commandOutput{columns: []tableColumn{{name: "RESULT", tone: toneOfVerdict}, {name: "OBJECT"}, {name: "FIELD"}, {name: "WHAT TO KNOW"}}}
	for i, f := range report.Findings {
		if i > 0 && f.Message == report.Findings[i-1].Message {
			f.Message = "the same"
		}
		a.rows = append(a.rows, []string{string(f.Result), f.Object, cmp.Or(f.Field, "-"), f.Message})
	}
	for _, text := range report.Unread {
		a.rows = append(a.rows, []string{"unread", "-", "-", text})
	}
	return report.ExitCode(), errors.Join(err, s.printTable(a))
}
