package inspect

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"net/url"
	"text/tabwriter"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/ipam/assignment"
)

// PathHistory is the HTTP path on the agent's unix socket that answers a GET with the pods of the node that
// had an address. The query parameter "address" names the address.
const PathHistory = "/v1/history"

// History writes to out which pods had an address on the node of the agent behind the socket, as a table or,
// if asJSON is set, as the agent's raw response.
func History(ctx context.Context, socket string, addr netip.Addr, asJSON bool, out io.Writer) error {
	text, err := getFromAgent(ctx, socket, PathHistory+"?address="+url.QueryEscape(addr.String()))
	if err != nil {
		return err
	}
	if asJSON {
		_, err := out.Write(text)
		return err
	}
	var history assignment.NodeHistory
	if err := json.Unmarshal(text, &history); err != nil {
		return fmt.Errorf("decode the agent's answer: %w", err)
	}
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	fmt.Fprintln(w, "POD\tINTERFACE\tFROM\tUNTIL\tREASON")
	for _, r := range history.Records {
		until := "-"
		if !r.Until.IsZero() {
			until = r.Until.Format(time.RFC3339)
		}
		fmt.Fprintf(w, "%s/%s\t%s\t%s\t%s\t%s\n", r.Namespace, r.Pod, r.Interface, r.From.Format(time.RFC3339), until, cmp.Or(r.Reason, "-"))
	}
	fmt.Fprintf(w, "The list is complete since %s.\n", history.CompleteSince.Format(time.RFC3339))
	return w.Flush()
}
