package command

import (
	"context"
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
		Use:    "free POOL | subnet/NAME",
		Hidden: true, // `show pool/NAME` says the same to people.
		Short:  "Show the free addresses of a pool or subnet, and how the others are used",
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
		ValidArgsFunction: onlyFirst(s.completeSubject([]string{subnets}, []string{pools})),
		RunE: func(cmd *cobra.Command, args []string) error {
			if count < 0 {
				return fmt.Errorf("--count is %d: type how many addresses to show", count)
			}
			args = withKindJoined(args)
			r, err := s.newClusterReader()
			if err != nil {
				return err
			}
			if kind, name, _ := strings.Cut(args[0], "/"); canonicalKind(kind) == subnets && name != "" {
				return s.showFreeAddressesOfSubnet(cmd.Context(), r, name, count)
			} else if canonicalKind(kind) == pools && name != "" {
				args[0] = name
			}
			found, pool, err := r.RecordsOfPool(cmd.Context(), args[0], false)
			if _, noPool := errors.AsType[*reader.NotFoundError](err); noPool && r.HasSubnet(cmd.Context(), args[0]) {
				return s.showFreeAddressesOfSubnet(cmd.Context(), r, args[0], count)
			}
			if err != nil {
				return err
			}
			if err := s.printInOutputFormat(poolUsageOutput(found.UsageOfPool(pool, count))); err != nil {
				return err
			}
			s.printNotes(found.Warnings)
			return nil
		},
	}
	s.addOutputFlags(cmd)
	cmd.Flags().IntVar(&count, "count", count, "how many free addresses to show")
	return cmd
}

// poolUsageOutput builds the output of `kubectl holdfast free`. Each row counts the pool's addresses in one
// state, such as free, held or assigned.
func poolUsageOutput(r inventory.PoolUsage) commandOutput {
	a := commandOutput{kind: "PoolRoom", items: "uses", fields: r, columns: []tableColumn{{name: "STATE", tone: toneOfState}, {name: "COUNT"}, {name: "NODE"}, {name: "ADDRESSES"}}}
	for _, addr := range r.Free {
		a.names = append(a.names, addr.String())
	}
	for _, u := range r.Uses {
		addrs := ""
		if u.State == inventory.Free {
			addrs = strings.Join(a.names, ", ")
		}
		a.rows = append(a.rows, []string{u.State.Word(), strconv.FormatInt(u.Count, 10), orNone(u.Node), orNone(addrs)})
	}
	return a
}

// showAllPools answers `kubectl holdfast show pools`.
func (s *cliSession) showAllPools(ctx context.Context, r *reader.Reader) error {
	found, err := r.RecordsOfAllPools(ctx)
	if err != nil {
		return err
	}
	defer s.printNotes(found.Warnings)
	states := []inventory.AddressState{inventory.Free, inventory.HeldByNode, inventory.AssignedToPod, inventory.KeptForOwnersNextPod}
	a := commandOutput{kind: "PoolList", items: "pools", columns: []tableColumn{{name: "POOL"}, {name: "SIZE"}}}
	for _, state := range states {
		a.columns = append(a.columns, tableColumn{name: strings.ToUpper(string(state))})
	}
	all := found.UsageOfPools(found.Pools, 0)
	for _, usage := range all {
		counts, size := map[inventory.AddressState]int64{}, int64(0)
		for _, use := range usage.Uses {
			counts[use.State], size = counts[use.State]+use.Count, size+use.Count
		}
		row := []string{usage.Pool, formatCount(size)}
		for _, state := range states {
			row = append(row, formatCount(counts[state]))
		}
		a.names, a.rows = append(a.names, "spiderippool/"+usage.Pool), append(a.rows, row)
	}
	a.fields = map[string]any{"pools": all}
	return s.printInOutputFormat(a)
}
