// Package takeover changes the IPAM of a cluster while its pods run: from
// Spiderpool to Holdfast, and back. [Read] reads the cluster. [Review], [ReviewBack] and
// [ReviewValues] say what will stay and what will differ, and change nothing. [Prepare] and
// [GiveBack] make the changes that the next IPAM needs before it is installed. Between the
// two managers no agent runs, so nothing else writes these objects.
package takeover

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"text/tabwriter"
)

// Result is the consequence of a finding.
type Result string

// The results, in the order of a report.
const (
	// Done was in the way, and the command has changed it.
	Done Result = "done"
	// Needed has to be done before the next manager is installed.
	Needed Result = "needed"
	// Unsupported does not work under the next manager until a user changes it.
	Unsupported Result = "unsupported"
	// Differs works in another way.
	Differs Result = "differs"
	// Stays works as before.
	Stays Result = "stays"
)

// Finding is one consequence of the change.
type Finding struct {
	Result Result `json:"result"`
	// Object is the kind, and namespace and name, of the object that the finding is about.
	Object string `json:"object"`
	// Field is the path of the field or the key of the annotation, empty for the whole object.
	Field string `json:"field,omitempty"`
	// Message says what happens, and what to do about it.
	Message string `json:"message"`
}

// Report has the findings, and what could not be read.
type Report struct {
	Findings []Finding `json:"findings"`
	// Unread are the reads that failed. Findings may be missing because of them.
	Unread []string `json:"unread"`
}

// messageWidth is that of the last column of a table.
const messageWidth = 90

// The exit codes of the command.
const (
	Ready      = 0 // nothing is in the way
	InTheWay   = 1 // findings need an action
	Incomplete = 2 // something could not be read
)

// Changed returns the findings that a change of the cluster has settled: those before it that are not among those after it.
func Changed(before, after []Finding) (done []Finding) {
	for _, f := range before {
		if f.Result == Needed && !slices.Contains(after, f) {
			done = append(done, Finding{Done, f.Object, f.Field, "changed"})
		}
	}
	return done
}

// ExitCode returns the exit code of the command for the report.
func (r *Report) ExitCode() int {
	needsAction := func(f Finding) bool { return f.Result == Needed || f.Result == Unsupported }
	switch {
	case len(r.Unread) > 0:
		return Incomplete
	case slices.ContainsFunc(r.Findings, needsAction):
		return InTheWay
	}
	return Ready
}

// Write writes the report to out, as a table or as JSON.
func (r *Report) Write(out io.Writer, asJSON bool) error {
	order := []Result{Done, Needed, Unsupported, Differs, Stays}
	slices.SortStableFunc(r.Findings, func(a, b Finding) int {
		return cmp.Compare(slices.Index(order, a.Result), slices.Index(order, b.Result))
	})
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
		row := fmt.Sprintf("%s\t%s\t%s\t", f.Result, printable(f.Object), printable(cmp.Or(f.Field, "-")))
		for line := range lines(printable(message)) {
			fmt.Fprintf(w, "%s%s\n", row, line)
			row = "\t\t\t"
		}
	}
	for _, u := range r.Unread {
		fmt.Fprintf(w, "unread\t-\t-\t%s\n", printable(u))
	}
	return w.Flush()
}

// lines breaks a message into lines for the last column of a table.
func lines(message string) iter.Seq[string] {
	return func(yield func(string) bool) {
		line := ""
		for _, word := range strings.Fields(message) {
			if line != "" && len(line)+len(word) >= messageWidth {
				if !yield(line) {
					return
				}
				line = ""
			}
			line = strings.TrimPrefix(line+" "+word, " ")
		}
		yield(line)
	}
}

// printable returns text from the cluster or from a file without control characters, which
// could break the table or steer a terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r >= 0x7f && r < 0xa0 {
			return ' '
		}
		return r
	}, text)
}
