package command

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/holdfast-ipam/holdfast/internal/jobs/takeover"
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
	return takeover.Run(ctx, o, s.Out)
}
