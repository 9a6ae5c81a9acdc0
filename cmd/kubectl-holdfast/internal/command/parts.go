package command

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
)

// maxPoolPartsToList limits the flag --count of `kubectl holdfast parts`, which lists each node's share of a
// pool. The limit is twenty times the number of nodes that Kubernetes supports.
const maxPoolPartsToList = 100_000

func (s *cliSession) newPoolPartsCommand() *cobra.Command {
	count := 0
	cmd := &cobra.Command{
		Use:    "parts [POOL...]",
		Hidden: true, // `show pool/NAME` says the same to people.
		Short:  "Show the subnet and gateway of each node in pools with spec.perNode",
		Example: `  # The parts of the nodes that exist
  kubectl holdfast parts rail-1
  # The table for the switches of 1000 nodes, on all rails
  kubectl holdfast parts --count 1000 -o json`,
		ValidArgsFunction: s.completeNames(pools),
		RunE: func(cmd *cobra.Command, args []string) error {
			if count < 0 || count > maxPoolPartsToList {
				return fmt.Errorf("--count is %d: type a number of nodes up to %d", count, maxPoolPartsToList)
			}
			r, err := s.newClusterReader()
			if err != nil {
				return err
			}
			parts, faults, err := r.ListPerNodePoolParts(cmd.Context(), args, count)
			if err != nil {
				return err
			}
			defer s.printNotes(faults)
			return s.printInOutputFormat(perNodePoolPartsOutput(parts))
		},
	}
	s.addOutputFlags(cmd)
	cmd.Flags().IntVar(&count, "count", count, "also show the first so many parts, whether a node has them or not")
	return cmd
}

func perNodePoolPartsOutput(parts []reader.PerNodePoolPart) commandOutput {
	a := commandOutput{
		kind: "Parts", items: "parts", fields: map[string]any{"parts": parts},
		columns: []tableColumn{{name: "POOL"}, {name: "NUMBER"}, {name: "NODE"}, {name: "SUBNET"}, {name: "GATEWAY"}, {name: "ADDRESSES"}},
	}
	for _, p := range parts {
		a.names = append(a.names, p.Subnet)
		a.rows = append(a.rows, []string{p.Pool, strconv.Itoa(p.Number), orNone(p.Node), p.Subnet, orNone(p.Gateway), orNone(strings.Join(p.Addresses, ","))})
	}
	return a
}
