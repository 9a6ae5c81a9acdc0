package command

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
)

func (s *cliSession) newFreeAddressesCommand() *cobra.Command {
	count := 3
	cmd := &cobra.Command{
		Use:   "free POOL | subnet/NAME",
		Short: "Show the free addresses of a pool or subnet, and how the others are used",
		Long: "Show addresses of a pool that a pod on any node could get now, and how the others are used. Nodes hold some\n" +
			"addresses for their next pods, and give them up when the pool is exhausted.\n" +
			"For a subnet, show addresses that are in no pool, and that a new pool could get.",
		Example: `  # What is left of a pool?
  kubectl holdfast free office
  # Ten free addresses, one on each line
  kubectl holdfast free office --count 10 -o name
  # What is left of a subnet for new pools?
  kubectl holdfast free subnet/lan`,
		Args:              requireArgs(1, 1, "POOL, a name from kubectl get spiderippools"),
		ValidArgsFunction: s.completeFreeArgument,
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := s.objectPrinter(); err != nil {
				return err
			}
			if count < 0 {
				return fmt.Errorf("--count is %d: type how many addresses to show", count)
			}
			r, err := s.newClusterReader()
			if err != nil {
				return err
			}
			if kind, name, _ := strings.Cut(args[0], "/"); canonicalKind(kind) == "subnet" && name != "" {
				return s.showFreeAddressesOfSubnet(cmd.Context(), r, name, count)
			}
			found, pool, err := r.RecordsOfPool(cmd.Context(), strings.TrimPrefix(args[0], "pool/"), false)
			if _, noPool := errors.AsType[*reader.NotFoundError](err); noPool && r.HasSubnet(cmd.Context(), args[0]) {
				return s.showFreeAddressesOfSubnet(cmd.Context(), r, args[0], count)
			}
			if err != nil {
				return err
			}
			if err := s.printInOutputFormat(poolUsageOutput(found.UsageOfPool(pool, count))); err != nil {
				return err
			}
			printMissingRecordWarnings(s.ErrOut, found.Warnings)
			return nil
		},
	}
	s.addOutputFlag(cmd)
	cmd.Flags().IntVar(&count, "count", count, "how many free addresses to show")
	return cmd
}

// poolUsageOutput builds the output of `kubectl holdfast free`. Each row counts the pool's addresses in one
// state, such as free, held or assigned.
func poolUsageOutput(r inventory.PoolUsage) commandOutput {
	a := commandOutput{kind: "PoolRoom", fields: r, columns: []tableColumn{{name: "STATE"}, {name: "COUNT"}, {name: "NODE"}, {name: "ADDRESSES"}}}
	for _, addr := range r.Free {
		a.names = append(a.names, addr.String())
	}
	for _, u := range r.Uses {
		addrs := ""
		if u.State == inventory.Free {
			addrs = strings.Join(a.names, ", ")
		}
		a.rows = append(a.rows, []string{string(u.State), strconv.FormatInt(u.Count, 10), orNone(u.Node), orNone(addrs)})
	}
	return a
}
