package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/terminal"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetview"
)

func (s *cliSession) newFreeAddressesCommand() *cobra.Command {
	count := 3
	cmd := &cobra.Command{
		Use:    "free POOL | subnet/NAME",
		Hidden: true, // `show pool/NAME` says the same to people.
		Short:  "Show the free addresses of a pool or subnet, and how the others are used",
		Long: "Show addresses of a pool that a pod on any node could get now, and how the others are used. Nodes have\n" +
			"spare addresses for their next pods, and give them up when the pool is exhausted.\n" +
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
			found, pool, err := r.RecordsOfPool(cmd.Context(), args[0], reader.States)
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

// poolUsageOutput has a row for each state of a pool's addresses.
func poolUsageOutput(r inventory.PoolUsage) commandOutput {
	a := commandOutput{kind: "PoolRoom", items: "uses", fields: r, columns: []tableColumn{{name: "STATE", tone: toneOfState}, {name: "COUNT"}, {name: "NODE"}, {name: "FIRST ADDRESSES"}}}
	a.names = formatAddresses(r.Free)
	for _, u := range r.Uses {
		addrs := ""
		if u.State == inventory.Free {
			addrs = strings.Join(a.names, ", ")
		}
		a.rows = append(a.rows, []string{u.State.Word(), formatCount(u.Count), orNone(u.Node), orNone(addrs)})
	}
	return a
}

// showAllPools answers `kubectl holdfast show pools`.
func (s *cliSession) showAllPools(ctx context.Context, r *reader.Reader) error {
	found, pools, err := r.RecordsOfPools(ctx, reader.States, slices.Clone)
	if err != nil {
		return err
	}
	defer s.printNotes(found.Warnings)
	states := []inventory.AddressState{inventory.Free, inventory.HeldByNode, inventory.AssignedToPod, inventory.KeptForOwnersNextPod}
	a := commandOutput{kind: "PoolList", items: "pools", columns: []tableColumn{{name: "POOL"}, {name: "SIZE"}}}
	for _, state := range states {
		a.columns = append(a.columns, tableColumn{name: strings.ToUpper(state.Word())})
	}
	all := found.UsageOfPools(pools, 0)
	for _, usage := range all {
		row := []string{usage.Pool, formatCount(usage.Count(inventory.States()...))}
		for _, state := range states {
			row = append(row, formatCount(usage.Count(state)))
		}
		a.names, a.rows = append(a.names, "spiderippool/"+usage.Pool), append(a.rows, row)
	}
	a.fields = map[string]any{"pools": all}
	return s.printInOutputFormat(a)
}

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

// A map has at most mostMapRows rows of 2^mapRowBits cells, with a blank after each mapGroup of them.
const mapRowBits, mostMapRows, mapGroup = 5, 16, 8

// signOf returns how a map shows a state. The signs differ without their colours.
func signOf(state inventory.AddressState) terminal.Span {
	signs := map[inventory.AddressState]terminal.Span{
		inventory.AssignedToPod:        {Text: "█", Tone: terminal.Used},
		inventory.AwaitingPodStart:     {Text: "s", Tone: terminal.Used},
		inventory.KeptForOwnersNextPod: {Text: "▒", Tone: terminal.Other},
		inventory.HeldByNode:           {Text: "o", Tone: terminal.Spare},
		inventory.CoolingDown:          {Text: "~", Tone: terminal.Spare},
		inventory.Free:                 {Text: "·", Tone: terminal.Good},
		inventory.UsedByExternalHost:   {Text: "!", Tone: terminal.Bad},
		inventory.UsedByNodeInterface:  {Text: "n", Tone: terminal.Warning},
		inventory.Reserved:             {Text: "r", Tone: terminal.Warning},
		inventory.StateUnknown:         {Text: "?", Tone: terminal.Warning},
	}
	return cmp.Or(signs[state], terminal.Span{Text: " "})
}

func toneOfState(word string) terminal.Tone {
	for _, state := range inventory.States() {
		if state.Word() == word {
			return signOf(state).Tone
		}
	}
	return 0
}

// showPool answers `kubectl holdfast show pool/NAME`. Scripts get only the table of addresses, which ends with count free ones.
func (s *cliSession) showPool(ctx context.Context, r *reader.Reader, name string, count int) error {
	found, pool, err := r.RecordsOfPool(ctx, name, reader.Everything)
	if err != nil {
		return err
	}
	if count > 0 {
		found.Addresses = append(found.Addresses, found.UsageOfPool(pool, count).Free...)
	}
	if !s.fitsTerminal() {
		return s.printAddresses(found, nil)
	}
	about := subnetview.FormatRanges(v2beta1.FormatRanges(pool.Addresses)) + " in " + pool.Stored.Spec.Subnet
	if pool.Stored.Spec.Gateway != "" {
		about += ", gateway " + pool.Stored.Spec.Gateway
	}
	s.out.Labelled(terminal.Span{Text: "Pool " + name + ": ", Tone: terminal.Strong}, about)
	fmt.Fprintln(s.out)
	s.printMap(found, pool)
	fmt.Fprintln(s.out)
	s.printUsage(found.UsageOfPool(pool, 3), pool.Waiting())
	if pool.Parts != nil {
		parts, faults, err := r.ListPerNodePoolParts(ctx, []string{name}, count)
		if found.Warnings = append(found.Warnings, faults...); err != nil {
			return err
		}
		fmt.Fprintln(s.out)
		if err := s.printInOutputFormat(perNodePoolPartsOutput(parts)); err != nil {
			return err
		}
	}
	fmt.Fprintln(s.out)
	return s.printAddresses(found, nil)
}

func (s *cliSession) printMap(found *reader.AddressRecords, pool view.Pool) {
	m, labelWidth := found.MapOfPool(pool, mapRowBits, mostMapRows), 0
	for _, row := range m.Rows {
		labelWidth = max(labelWidth, len(row.First.String()))
	}
	const rowWidth = 1<<mapRowBits + 1<<mapRowBits/mapGroup
	for _, row := range m.Rows {
		line := fmt.Sprintf("%-*s ", labelWidth, row.First)
		if len(line)+rowWidth > s.out.Width {
			fmt.Fprintln(s.out, row.First)
			line = ""
		}
		for group := range slices.Chunk(row.Cells, mapGroup) {
			line += " "
			for _, state := range group {
				line += s.out.Paint(signOf(state))
			}
		}
		fmt.Fprintln(s.out, strings.TrimRight(line, " "))
	}
	if m.CellBits > 0 {
		s.out.Line(fmt.Sprintf("Each sign is a /%d, and shows the most common state there besides free.", m.Rows[0].First.BitLen()-m.CellBits))
	}
	if m.IsPartial {
		s.out.Line("The pool's other rows have only free or reserved addresses.")
	}
}

// printUsage prints the map's legend with the count of each state, and what a further pod would find.
func (s *cliSession) printUsage(usage inventory.PoolUsage, waiting int64) {
	counts, holders := map[inventory.AddressState]int64{}, []string{}
	for _, use := range usage.Uses {
		if counts[use.State] += use.Count; use.Node != "" {
			holders = append(holders, fmt.Sprintf("%s (%d)", use.Node, use.Count))
		}
	}
	for _, state := range inventory.States() {
		count, isListed := counts[state]
		text := formatLarge(count) + " " + state.Word()
		switch {
		case !isListed:
			continue
		case state == inventory.HeldByNode:
			text += " on " + strings.Join(holders, ", ")
		case state == inventory.Free && count > int64(len(usage.Free)):
			text += ", first " + strings.Join(formatAddresses(usage.Free), ", ")
		case state == inventory.Free && count > 0:
			text += ": " + strings.Join(formatAddresses(usage.Free), ", ")
		}
		sign := signOf(state)
		s.out.Labelled(terminal.Span{Text: sign.Text + " ", Tone: sign.Tone}, text)
	}
	if waiting > 0 {
		s.out.Labelled(terminal.Span{Text: "Pods that wait: ", Tone: terminal.Bad}, formatCount(waiting)+". kubectl holdfast show names them.")
	}
}

func formatAddresses(addrs []netip.Addr) (texts []string) {
	for _, addr := range addrs {
		texts = append(texts, addr.String())
	}
	return texts
}
