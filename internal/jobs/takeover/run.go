package takeover

import (
	"context"
	"errors"
	"io"
	"slices"

	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// Options configure [Run].
type Options struct {
	// API is the client configuration for the API server.
	API *rest.Config
	// Back reverses the direction: the cluster is prepared for Spiderpool to replace Holdfast.
	Back bool
	// DryRun makes Run only report, without changing the cluster.
	DryRun bool
	// DropUnknownFields lets Run replace the CRDs although stored objects have fields that Holdfast's lack.
	DropUnknownFields bool
	// Values is the content of a values file for Spiderpool's chart, which Run reviews. It may be nil.
	Values []byte
	// JSON writes the report as JSON and not as a table.
	JSON bool
}

// Run prepares the cluster for the IPAM that is to be installed: Holdfast or, with o.Back, Spiderpool. It
// writes a report to out on what works as before, what differs and what is not supported. It is idempotent,
// and returns the exit code of `holdfast takeover`.
func Run(ctx context.Context, o Options, out io.Writer) (exitCode int, err error) {
	review, change := ReviewSwitchToHoldfast, PrepareSwitchToHoldfast
	if o.Back && o.DropUnknownFields {
		return ExitReviewIncomplete, errors.New("--drop-unknown-fields is for the switch to Holdfast, and --back replaces no CRD: leave one of them out")
	}
	if o.Back {
		review, change = ReviewReturnToSpiderpool, PrepareReturnToSpiderpool
	}
	api := cluster.NewRESTConfig(o.API, "holdfast-takeover")
	api.WarningHandler = rest.NoWarnings{} // Every SpiderEndpoint would repeat the same warning.
	settings, err := ReadSubnetSettings(o.Values)
	if err != nil {
		return ExitReviewIncomplete, err
	}
	found, err := ReadCluster(ctx, api)
	if err != nil {
		return ExitReviewIncomplete, err
	}
	found.Settings, found.DropsUnknownFields = settings, o.DropUnknownFields
	values, err := reviewValuesOfRun(o, found)
	if err != nil {
		return ExitReviewIncomplete, err
	}
	before, defaults := review(found), reviewPrunedDefaults(found)
	var failed error
	if !o.DryRun && len(found.Unread) == 0 {
		failed = change(ctx, api, found) // The report still says what was changed before a failure.
		if found, err = ReadCluster(ctx, api); err != nil {
			return ExitReviewIncomplete, errors.Join(failed, err)
		}
		found.Settings, found.DropsUnknownFields = settings, o.DropUnknownFields
	}
	after := review(found)
	// The second review no longer sees the defaults that the new CRDs have pruned.
	defaults = slices.DeleteFunc(defaults, func(f Finding) bool { return o.Back || slices.Contains(after, f) })
	report := Report{Findings: slices.Concat(ResolvedFindings(before, after), defaults, after, values), Unread: found.Unread}
	if err := errors.Join(failed, report.Write(out, o.JSON)); err != nil {
		return ExitReviewIncomplete, err
	}
	return report.ExitCode(), nil
}

// reviewValuesOfRun returns the findings about the values that the file sets, and about those that it leaves to the chart.
func reviewValuesOfRun(o Options, c *ClusterSnapshot) (found []Finding, err error) {
	if !o.Back {
		found, err = reviewChartDefaults(c, o.Values)
	}
	if err != nil || o.Values == nil {
		return found, err
	}
	set, err := ReviewHelmValues(o.Values)
	return append(found, set...), err
}
