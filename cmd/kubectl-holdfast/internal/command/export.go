package command

import (
	"fmt"

	"github.com/spf13/cobra"
)

func (s *cliSession) newExportCommand() *cobra.Command {
	format := "yaml"
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Print subnets, pools, networks and who has which address, for another cluster",
		Long: "Print manifests that give StatefulSet pods, operators' pods and virtual machines their addresses in another\n" +
			"cluster. Apply them there before these pods start. Applications get the ranges of their automatic pools again.\n" +
			"The export has all namespaces, unless you name one with -n.",
		Example: `  # Manifests for Git
  kubectl holdfast export > addresses.yaml
  # The addresses of a namespace, for a spreadsheet
  kubectl holdfast export -n shop -o csv > shop.csv`,
		Args: requireArgs(0, 0, "-n NAMESPACE"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if format != "yaml" && format != "csv" {
				return fmt.Errorf("there is no output format %q: type -o yaml or csv", format)
			}
			r, err := s.newClusterReader()
			if err != nil {
				return err
			}
			namespace := *s.flags.Namespace
			if s.allNamespaces {
				namespace = ""
			}
			objects, err := r.ReadForExport(cmd.Context(), namespace, format == "csv")
			if err != nil {
				return err
			}
			write := objects.WriteManifests
			if format == "csv" {
				write = objects.WriteCSV
			}
			notes, err := write(s.Out)
			for _, text := range notes {
				fmt.Fprintln(s.ErrOut, "note: "+replaceControlChars(text))
			}
			return err
		},
	}
	cmd.Flags().StringVarP(&format, "output", "o", format, "`format`: yaml or csv")
	cmd.Flags().BoolVarP(&s.allNamespaces, "all-namespaces", "A", false, "export all namespaces, which is the default")
	return cmd
}
