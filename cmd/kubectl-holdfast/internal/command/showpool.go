package command

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/terminal"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetview"
)

// A map has at most mostMapRows rows of 2^mapRowBits cells, with a blank after each mapGroup of them.
const mapRowBits, mostMapRows, mapGroup = 5, 16, 8

// signOf returns how a map shows a state. The signs differ without their colours.
func signOf(state inventory.AddressState) terminal.Span {
	switch state {
	case inventory.AssignedToPod:
		return terminal.Span{Text: "█", Tone: terminal.Used}
	case inventory.AwaitingPodStart:
		return terminal.Span{Text: "s", Tone: terminal.Used}
	case inventory.KeptForOwnersNextPod:
		return terminal.Span{Text: "▒", Tone: terminal.Other}
	case inventory.HeldByNode:
		return terminal.Span{Text: "o", Tone: terminal.Spare}
	case inventory.CoolingDown:
		return terminal.Span{Text: "~", Tone: terminal.Spare}
	case inventory.Free:
		return terminal.Span{Text: "·", Tone: terminal.Good}
	case inventory.UsedByExternalHost:
		return terminal.Span{Text: "!", Tone: terminal.Bad}
	case inventory.UsedByNodeInterface:
		return terminal.Span{Text: "n", Tone: terminal.Warning}
	case inventory.Reserved:
		return terminal.Span{Text: "r", Tone: terminal.Warning}
	case inventory.StateUnknown:
		return terminal.Span{Text: "?", Tone: terminal.Warning}
	}
	return terminal.Span{Text: " "}
}

func toneOfState(word string) terminal.Tone {
	for _, state := range inventory.States() {
		if state.Word() == word {
			return signOf(state).Tone
		}
	}
	return 0
}

// showPool answers `kubectl holdfast show pool/NAME`. Scripts get only the table of addresses.
func (s *cliSession) showPool(ctx context.Context, r *reader.Reader, name string, count int) error {
	found, pool, err := r.RecordsOfPool(ctx, name, true)
	if err != nil {
		return err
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
	s.printUsage(found.UsageOfPool(pool, max(count, 3)), pool.Waiting())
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
			text += " for their next pods by " + strings.Join(holders, ", ")
		case state == inventory.Free && count > int64(len(usage.Free)):
			text += ", first " + joinAddresses(usage.Free)
		case state == inventory.Free && count > 0:
			text += ": " + joinAddresses(usage.Free)
		}
		sign := signOf(state)
		s.out.Labelled(terminal.Span{Text: sign.Text + " ", Tone: sign.Tone}, text)
	}
	if waiting > 0 {
		s.out.Labelled(terminal.Span{Text: "Pods that wait: ", Tone: terminal.Bad}, formatCount(waiting)+". kubectl holdfast show names them.")
	}
}

func joinAddresses(addrs []netip.Addr) string {
	var texts []string
	for _, addr := range addrs {
		texts = append(texts, addr.String())
	}
	return strings.Join(texts, ", ")
}
