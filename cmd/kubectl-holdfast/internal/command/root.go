// Package command implements the commands of `kubectl holdfast`. They follow kubectl's conventions: its flags
// are accepted in any position, its output formats work, and an error is one sentence that says what to type
// next.
package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericclioptions"
	"k8s.io/cli-runtime/pkg/genericiooptions"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
)

// These are the exit codes. Only `kubectl holdfast check` uses exitAuditIncomplete: it means that some records
// could not be read. The package takeover has the codes of `kubectl holdfast takeover`.
const (
	exitOK              = 0
	exitFailed          = 1
	exitAuditIncomplete = 2
)

// exitError is an error that sets the exit code. Its err is nil if the output has already explained the
// failure.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string {
	if e.err == nil {
		return ""
	}
	return e.err.Error()
}

// Run runs a command line, without the program's name, and returns the exit code.
func Run(ctx context.Context, version string, args []string, streams genericiooptions.IOStreams) int {
	root := newRootCommand(version, streams)
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return exitOK
	}
	if text := err.Error(); text != "" {
		fmt.Fprintln(streams.ErrOut, "error: "+replaceControlChars(text))
	}
	if exit, ok := errors.AsType[*exitError](err); ok {
		return exit.code
	}
	return exitFailed
}

// cliSession holds the streams and flags that all commands share.
type cliSession struct {
	genericiooptions.IOStreams
	flags         *genericclioptions.ConfigFlags
	output        string
	allNamespaces bool
}

func newRootCommand(version string, streams genericiooptions.IOStreams) *cobra.Command {
	s := &cliSession{IOStreams: streams, flags: genericclioptions.NewConfigFlags(true)}
	root := &cobra.Command{
		Use:   "kubectl-holdfast",
		Short: "Show which pods have which addresses, and why",
		Long: "Show which pods have which addresses, which addresses are free, and why a pod gets its address.\n\n" +
			"What you see is what your own rights allow. All of kubectl's flags for the connection work here too\n" +
			"(kubectl options).",
		Version:                    version,
		Annotations:                map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl holdfast"},
		SilenceErrors:              true,
		SilenceUsage:               true,
		CompletionOptions:          cobra.CompletionOptions{DisableDefaultCmd: true},
		Args:                       cobra.ArbitraryArgs,
		SuggestionsMinimumDistance: 2,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmd.Help()
			}
			return unknownCommandError(cmd, args[0])
		},
	}
	root.SetIn(streams.In)
	root.SetOut(streams.Out)
	root.SetErr(streams.ErrOut)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return fmt.Errorf("%w: see %s --help", err, cmd.CommandPath())
	})
	s.addConnectionFlags(root)
	root.AddCommand(
		s.newShowAddressesCommand(), s.newFreeAddressesCommand(), s.newPoolPartsCommand(), s.newExplainPoolChoiceCommand(),
		s.newCheckCommand(), s.newReleaseAddressCommand(), s.newRenumberCommand(), s.newExportCommand(),
		s.newTakeoverCommand(), s.newBugReportCommand(version),
	)
	return root
}

// addConnectionFlags adds kubectl's connection flags. The help shows only the most common flags.
func (s *cliSession) addConnectionFlags(root *cobra.Command) {
	flags := root.PersistentFlags()
	s.flags.AddFlags(flags)
	flags.VisitAll(func(f *pflag.Flag) {
		f.Hidden = !slices.Contains([]string{"namespace", "context", "kubeconfig"}, f.Name)
	})
	for name, complete := range map[string]shellCompletionFunc{"namespace": s.completeNamespaces, "context": s.completeKubeconfigContexts} {
		if err := root.RegisterFlagCompletionFunc(name, complete); err != nil {
			panic(err) // The flag does not exist, which is a bug in this file.
		}
	}
}

func unknownCommandError(root *cobra.Command, name string) error {
	if like := root.SuggestionsFor(name); len(like) > 0 {
		return fmt.Errorf("there is no command %q: did you mean kubectl holdfast %s?", name, like[0])
	}
	return fmt.Errorf("there is no command %q: kubectl holdfast --help lists them", name)
}

// requireArgs returns a validator for the number of arguments. Its errors show example as a correct argument.
func requireArgs(least, most int, example string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return fmt.Errorf("the argument is missing: type for example %s %s", cmd.CommandPath(), example)
		case len(args) > most:
			return fmt.Errorf("there are %d arguments too many (%s): type for example %s %s", len(args)-most, strings.Join(args[most:], " "), cmd.CommandPath(), example)
		}
		return nil
	}
}

// restConfig returns the connection to the cluster that the flags select.
func (s *cliSession) restConfig() (*rest.Config, error) {
	config, err := s.flags.ToRESTConfig()
	if err != nil {
		return nil, fmt.Errorf("there is no cluster to ask: set KUBECONFIG or --kubeconfig: %w", err)
	}
	return config, nil
}

// newClusterReader returns a Reader for the cluster that the flags select.
func (s *cliSession) newClusterReader() (*reader.Reader, error) {
	config, err := s.restConfig()
	if err != nil {
		return nil, err
	}
	return reader.New(config)
}

// selectedNamespace returns the namespace that the operator works in, or "" for all namespaces.
func (s *cliSession) selectedNamespace() (string, error) {
	if s.allNamespaces {
		return "", nil
	}
	namespace, _, err := s.flags.ToRawKubeConfigLoader().Namespace()
	return namespace, err
}

// printMissingRecordWarnings prints the first few warnings about records that could not be read. It then
// prints how many warnings it left out.
func printMissingRecordWarnings(out io.Writer, warnings []string) {
	const shown = 5
	for _, text := range warnings[:min(len(warnings), shown)] {
		fmt.Fprintln(out, "note: "+replaceControlChars(text))
	}
	if more := len(warnings) - shown; more > 0 {
		fmt.Fprintf(out, "note: and %d more parts are missing\n", more)
	}
}
