package takeover

import (
	"context"
	"io"
	"slices"

	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// Options say what is to be done.
type Options struct {
	// API is how to talk to the API server.
	API *rest.Config
	// Back prepares the cluster for Spiderpool in place of Holdfast, and not the other way
	// round.
	Back bool
	// DryRun changes nothing.
	DryRun bool
	// Values is a values file of Spiderpool's chart to be judged, nil for none.
	Values []byte
	// JSON writes the report as JSON and not as a table.
	JSON bool
}

// Run makes the changes that the next IPAM needs before it is installed, and writes to out
// what stays, what differs and what is not supported. It may be called again. It returns the
// exit code of the command.
func Run(ctx context.Context, o Options, out io.Writer) (code int, err error) {
	review, change := Review, Prepare
	if o.Back {
		review, change = ReviewBack, GiveBack
	}
	api := cluster.Config(o.API, "holdfast-takeover")
	api.WarningHandler = rest.NoWarnings{} // each of many endpoints would repeat the same one
	found, err := Read(ctx, api)
	if err != nil {
		return Incomplete, err
	}
	before := review(found)
	if !o.DryRun && len(found.Unread) == 0 {
		if err := change(ctx, api, found); err != nil {
			return Incomplete, err
		}
		if found, err = Read(ctx, api); err != nil {
			return Incomplete, err
		}
	}
	after := review(found)
	report := Report{Findings: slices.Concat(Changed(before, after), after), Unread: found.Unread}
	if o.Values != nil {
		values, err := ReviewValues(o.Values)
		if err != nil {
			return Incomplete, err
		}
		report.Findings = append(report.Findings, values...)
	}
	return report.ExitCode(), report.Write(out, o.JSON)
}
