// Package takeover changes the IPAM of a cluster while its pods run: from Spiderpool to Holdfast, and back.
// [ReadCluster] reads the cluster. [ReviewSwitchToHoldfast], [ReviewReturnToSpiderpool] and
// [ReviewHelmValues] report what will stay and what will differ, and change nothing.
// [PrepareSwitchToHoldfast] and [PrepareReturnToSpiderpool] make the changes that the next IPAM needs before
// it is installed. They run when neither IPAM is installed, so no agent writes the same objects.
package takeover

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"unicode"
)

// FindingCategory classifies a finding by what it means for the change of IPAM.
type FindingCategory string

// The results are listed in the order in which a report shows them.
const (
	// FindingResolved marks an obstacle to the change of IPAM that `holdfast takeover` has removed.
	FindingResolved FindingCategory = "done"
	// FindingNeedsAction marks a step that has to be taken before the next IPAM is installed.
	FindingNeedsAction FindingCategory = "needed"
	// FindingUnsupported marks something that does not work under the next IPAM until a user changes it.
	FindingUnsupported FindingCategory = "unsupported"
	// FindingWorksDifferently marks something that works differently under the next IPAM.
	FindingWorksDifferently FindingCategory = "differs"
	// FindingWorksAsBefore marks something that works as before.
	FindingWorksAsBefore FindingCategory = "stays"
)

// Finding is one consequence of changing the IPAM.
type Finding struct {
	Result FindingCategory `json:"result"`
	// Object identifies the subject of the finding, as "Kind namespace/name".
	Object string `json:"object"`
	// Field is the path of the field or the key of the annotation, empty for the whole object.
	Field string `json:"field,omitempty"`
	// Message says what happens, and what to do about it.
	Message string `json:"message"`
}

type findings []Finding

func (f *findings) add(result FindingCategory, object, field, message string) {
	*f = append(*f, Finding{result, object, field, message})
}

func (f *findings) addf(result FindingCategory, object, field, format string, args ...any) {
	f.add(result, object, field, fmt.Sprintf(format, args...))
}

// collect returns the findings of the reviews, in their order.
func collect(c *ClusterSnapshot, reviews ...func(*ClusterSnapshot, *findings)) (found findings) {
	for _, review := range reviews {
		review(c, &found)
	}
	return found
}

// Report is the output of `holdfast takeover`: the consequences of changing the IPAM, and the API reads that
// failed.
type Report struct {
	Findings []Finding `json:"findings"`
	// Unread describes the API reads that failed. Findings may be missing because of them.
	Unread []string `json:"unread"`
}

// messageColumnWidth is the width of the table's last column, at which messages are wrapped.
const messageColumnWidth = 90

// These are the exit codes of `holdfast takeover`.
const (
	ExitReady            = 0 // Nothing prevents the change of IPAM.
	ExitActionNeeded     = 1 // Some findings need an action.
	ExitReviewIncomplete = 2 // Something could not be read.
)

// ResolvedFindings compares the findings before and after the cluster was prepared. For each required step
// that is no longer listed in after, it returns a finding that marks the step as done.
func ResolvedFindings(before, after []Finding) (done []Finding) {
	for _, f := range before {
		isLeft := func(g Finding) bool { return g.Result == f.Result && g.Object == f.Object && g.Field == f.Field }
		if f.Result == FindingNeedsAction && !slices.ContainsFunc(after, isLeft) {
			done = append(done, Finding{FindingResolved, f.Object, f.Field, "changed"})
		}
	}
	return done
}

// ExitCode returns the exit code of the command for the report.
func (r *Report) ExitCode() int {
	needsAction := func(f Finding) bool { return f.Result == FindingNeedsAction || f.Result == FindingUnsupported }
	switch {
	case len(r.Unread) > 0:
		return ExitReviewIncomplete
	case slices.ContainsFunc(r.Findings, needsAction):
		return ExitActionNeeded
	}
	return ExitReady
}

func (r *Report) sort() {
	order := []FindingCategory{FindingResolved, FindingNeedsAction, FindingUnsupported, FindingWorksDifferently, FindingWorksAsBefore}
	slices.SortStableFunc(r.Findings, func(a, b Finding) int {
		return cmp.Compare(slices.Index(order, a.Result), slices.Index(order, b.Result))
	})
}

// Write writes the report to out, as a table or as JSON.
func (r *Report) Write(out io.Writer, asJSON bool) error {
	r.sort()
	if asJSON {
		e := json.NewEncoder(out)
		e.SetIndent("", "  ")
		return e.Encode(Report{Findings: append([]Finding{}, r.Findings...), Unread: append([]string{}, r.Unread...)})
	}
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	fmt.Fprintln(w, "RESULT\tOBJECT\tFIELD\tWHAT TO KNOW")
	last := ""
	for _, f := range r.Findings {
		message := f.Message
		if message == last {
			message = "the same"
		}
		last = f.Message
		row := fmt.Sprintf("%s\t%s\t%s\t", f.Result, replaceControlCharacters(f.Object), replaceControlCharacters(cmp.Or(f.Field, "-")))
		for _, line := range wrapMessage(replaceControlCharacters(message)) {
			fmt.Fprintf(w, "%s%s\n", row, line)
			row = "\t\t\t"
		}
	}
	for _, u := range r.Unread {
		fmt.Fprintf(w, "unread\t-\t-\t%s\n", replaceControlCharacters(u))
	}
	return w.Flush()
}

func wrapMessage(message string) (lines []string) {
	line := ""
	for word := range strings.FieldsSeq(message) {
		if line != "" && len(line)+len(word) >= messageColumnWidth {
			lines, line = append(lines, line), ""
		}
		line = strings.TrimPrefix(line+" "+word, " ")
	}
	return append(lines, line)
}

// replaceControlCharacters replaces control characters with spaces. In text from the cluster or from a file,
// they could break the table or send commands to the terminal.
func replaceControlCharacters(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || unicode.Is(unicode.Cf, r) {
			return ' '
		}
		return r
	}, text)
}
