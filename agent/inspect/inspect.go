// Package inspect shows the journal and the metrics of a node's agent.
package inspect

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"text/tabwriter"
	"time"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Entry is a journal entry as the agent returns it at [cni.PathJournal].
type Entry struct {
	lessee.Entry
	// FreeAt is when the address can be assigned again, at the end of its cool-down.
	FreeAt time.Time `json:"freeAt,omitzero"`
}

// PathMetrics is the HTTP path of the metrics on the agent's unix socket. It needs no authorization, even if
// the metrics on the TCP port do.
const PathMetrics = "/v1/metrics"

// Metrics writes the metrics of the agent behind the socket to out.
func Metrics(ctx context.Context, socket string, out io.Writer) error {
	text, err := getFromAgent(ctx, socket, PathMetrics)
	if err != nil {
		return err
	}
	_, err = out.Write(text)
	return err
}

// Entries returns the journal entries of a lessee, the object that manages a node's leases. The result is
// never nil, so that an empty journal is encoded as a JSON list.
func Entries(l *lessee.Lessee) []Entry {
	all := []Entry{}
	for _, e := range l.Entries() {
		all = append(all, Entry{Entry: e, FreeAt: l.FreeAt(&e)})
	}
	return all
}

// Journal writes the journal of the agent behind the socket to out, as a table or, if asJSON is set, as the
// agent's raw response. Ages and remaining times in the table are relative to now.
func Journal(ctx context.Context, socket string, asJSON bool, now time.Time, out io.Writer) error {
	text, err := getFromAgent(ctx, socket, cni.PathJournal)
	if err != nil {
		return err
	}
	if asJSON {
		_, err := out.Write(text)
		return err
	}
	var entries []Entry
	if err := json.Unmarshal(text, &entries); err != nil {
		return fmt.Errorf("decode the agent's answer: %w", err)
	}
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	fmt.Fprintln(w, "ADDRESS\tSTATE\tPOD\tINTERFACE\tSTICKY\tAGE\tCONTAINER\tNOTE")
	for _, e := range entries {
		container := e.Container[:min(len(e.Container), 13)] // Other tools show an ID with this length.
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%t\t%s\t%s\t%s\n", e.Addr, e.State, formatPod(&e),
			cmp.Or(e.Owner.Interface, "-"), e.Sticky, formatAge(&e, now), cmp.Or(container, "-"), formatNoteColumn(&e, now))
	}
	return w.Flush()
}

func getFromAgent(ctx context.Context, socket, path string) (text []byte, err error) {
	client := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, // The client makes only one request.
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		},
	}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://holdfast"+path, nil)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, fmt.Errorf("no agent answers on %s: is it running on this node? %w", socket, err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the agent on %s answered %s", socket, response.Status)
	}
	return io.ReadAll(response.Body)
}

// formatPod returns the pod that has or had the address, "-" if it is not known.
func formatPod(e *Entry) string {
	lacksBearer := e.Traits().HasOwnName && e.Bearer == ""
	if e.Pod == "" || lacksBearer {
		return "-"
	}
	return e.Namespace + "/" + e.PodName()
}

// formatAge returns how long the entry has been in its state, or "-" if that is unknown.
func formatAge(e *Entry, now time.Time) string {
	began := e.Since
	if e.State == lessee.Cooling {
		began = e.Began // During a cool-down, Since is computed from the cool-down's end, and is not its start.
	}
	if d := now.Sub(began).Round(time.Second); !began.IsZero() && d >= 0 {
		return d.String()
	}
	return "-" // The clock jumped backwards, or the agent that wrote the entry recorded no time.
}

// formatNoteColumn returns facts about a journal entry that the other columns do not show.
func formatNoteColumn(e *Entry, now time.Time) string {
	switch {
	case e.InConflict():
		return "in use outside the cluster" + formatRemainingCoolDown(e, now, ", ")
	case e.State == lessee.Cooling:
		return formatRemainingCoolDown(e, now, "")
	case e.Prepared():
		return "prepared for the pod's ADD"
	case e.GivenUp():
		return "released while it was being assigned"
	case e.SandboxUnknown():
		return "in use since before the journal was lost"
	case e.Traits().HasOwnName:
		return e.Kind + " " + e.Pod
	}
	return ""
}

// formatRemainingCoolDown returns the separator and the remaining cool-down of an address, or "" if the agent
// did not report one.
func formatRemainingCoolDown(e *Entry, now time.Time, separator string) string {
	if e.FreeAt.IsZero() {
		return ""
	}
	return separator + "free in " + max(0, e.FreeAt.Sub(now)).Round(time.Second).String()
}
