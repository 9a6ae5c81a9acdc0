package command

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
)

// maxHoldersInTable is how many holders of an address the default output lists.
const maxHoldersInTable = 10

// findRecordsAndHistory reads the records of an address, and meanwhile asks the agents for its history. An
// address that had a holder is shown even if its pool is gone.
func findRecordsAndHistory(ctx context.Context, r *reader.Reader, addr netip.Addr, namespace string) (*reader.AddressRecords, *inventory.AddressHistory, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var history *inventory.AddressHistory
	var warnings []string
	fetched := make(chan struct{})
	go func() {
		defer close(fetched)
		history, warnings = r.FetchAddressHistory(ctx, addr)
	}()
	records, err := r.RecordsOfAddress(ctx, addr, namespace)
	if err != nil {
		cancel()
	}
	<-fetched
	if history == nil || len(history.Holders) == 0 {
		records, err = requireKnownAddress(records, err)
	}
	if err != nil {
		return nil, nil, err
	}
	records.Warnings = append(warnings, records.Warnings...)
	return records, history, nil
}

// printHistoryTable prints the last holders of an address, and how far back the list is complete.
func (s *cliSession) printHistoryTable(h *inventory.AddressHistory) error {
	if h.Answered == 0 {
		return nil // The notes say why.
	}
	holders := h.Holders
	if s.output != "wide" {
		holders = holders[:min(len(holders), maxHoldersInTable)]
	}
	table := commandOutput{columns: []tableColumn{
		{name: "LAST HOLDERS"}, {name: "INTERFACE"}, {name: "NODE"}, {name: "FROM"}, {name: "UNTIL"}, {name: "REASON"},
		{name: "OWNER", wide: true}, {name: "UID", wide: true},
	}}
	for _, r := range holders {
		table.rows = append(table.rows, []string{
			r.Namespace + "/" + r.Pod, r.Interface, r.Node, formatTime(r.From), formatTime(r.Until),
			orNone(string(r.Reason)), orNone(r.Owner), r.PodUID,
		})
	}
	fmt.Fprintln(s.out)
	if len(holders) == 0 {
		s.out.Line("No agent remembers a pod with this address.")
	} else if err := s.printInOutputFormat(table); err != nil {
		return err
	}
	if more := len(h.Holders) - len(holders); more > 0 {
		s.out.Line(fmt.Sprintf("-o wide lists %d earlier holders.", more))
	}
	s.out.Line(fmt.Sprintf("%d of %d agents answered. Their history is complete since %s (limited by node %s).", h.Answered, h.Agents, formatTime(h.CompleteSince), h.LimitedBy))
	return nil
}

// formatTime returns a time in UTC, as the logs have it, or "<none>" for the zero time.
func formatTime(t time.Time) string {
	if t.IsZero() {
		return "<none>"
	}
	return t.UTC().Format(time.RFC3339)
}
