package main

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/e2e/testevent"
	"github.com/holdfast-ipam/holdfast/internal/base/panics"
)

const (
	// shownViolations is the number of violations that are printed with their
	// history. The first violation is the one that matters.
	shownViolations = 3
	// shownLines limits the lines of each part of a history. The newest line is printed last.
	shownLines = 60
)

// report prints figures and violations, records the results, and reports
// whether every check has passed.
func (w *world) report() (clean bool) {
	w.judgeLogs()
	histories := w.ledger.checkHistories()
	w.ledger.mu.Lock()
	found, uses := w.ledger.violations, w.ledger.uses
	w.ledger.mu.Unlock()
	verdicts, cutShort := w.ledger.verdicts(), len(found) > 0
	fmt.Printf("\n%s%s%s\n", w.tally.table(), table(verdicts, cutShort), histories)
	fmt.Printf("%d sandboxes had an address, %d violations, seed %d\n", uses, len(found), w.options.seed)
	w.tellAll(found)
	clean = true
	for _, v := range verdicts {
		what, why := v.outcome(cutShort)
		clean = clean && what == testevent.Pass
		w.results.End(string(v.check), what, why, v.took)
	}
	return clean
}

// tellAll prints the violations, if any, and the directory of logs and
// journals.
func (w *world) tellAll(found []violation) {
	for i, v := range found {
		fmt.Printf("\nVIOLATION: %s\n", v.text)
		if i < shownViolations {
			w.tell(v)
		}
	}
	if len(found) > 0 {
		fmt.Printf("\nThe agents' logs and journals are in %s\n", w.dir)
	}
}

// tell prints the history of the violation's address.
func (w *world) tell(v violation) {
	if v.addr.IsValid() {
		section("The history of "+v.addr.String(), w.ledger.history(v.addr))
		section("The versions of its block", w.record.of(v.addr, shownLines))
	}
	for _, n := range w.nodes {
		section("The log lines of "+n.name+" that name it", n.mentions(v.addr))
	}
}

func section(title string, lines []string) {
	if len(lines) == 0 {
		return
	}
	fmt.Printf("  %s:\n", title)
	for _, line := range lines[max(0, len(lines)-shownLines):] {
		fmt.Printf("    %s\n", line)
	}
}

// history returns the events of an address, of the nodes on which pods had it,
// and of the StatefulSet pods that had it.
func (l *ledger) history(addr netip.Addr) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	on := map[string]bool{"": true}
	for _, e := range l.events {
		if e.addr == addr {
			on[e.node] = true
		}
	}
	names := map[string]bool{}
	for _, e := range l.events {
		if e.addr == addr && e.sandbox != nil && e.sandbox.pod.set != nil {
			names[e.sandbox.pod.name] = true
		}
	}
	var lines []string
	for _, e := range l.events {
		about := e.addr == addr || !e.addr.IsValid() && e.kind == remark && on[e.node] || names[e.identity.Pod]
		if about {
			lines = append(lines, fmt.Sprintf("%9.3fs  %-7s %s", e.at.Sub(l.began).Seconds(), e.node, e.text))
		}
	}
	return lines
}

// mentions returns the lines of the node's logs that name the address.
func (n *node) mentions(addr netip.Addr) []string {
	if !addr.IsValid() {
		return nil
	}
	return n.grep(`"`+addr.String()+`"`, `"`+addr.String()+`/`)
}

// grep returns the lines in the logs of the node's programs that contain one of the texts.
func (n *node) grep(texts ...string) (lines []string) {
	for _, p := range n.programs {
		log, _ := os.ReadFile(p.log()) // The log is missing if the program never ran.
		for line := range strings.Lines(string(log)) {
			if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(line, text) }) {
				lines = append(lines, strings.TrimSpace(line))
			}
		}
	}
	return lines
}

// judgeLogs finds panics and data races in the logs.
func (w *world) judgeLogs() {
	for _, n := range w.nodes {
		said := n.grep("panic:", panics.LogMessage, "fatal error:", "WARNING: DATA RACE")
		w.ledger.expect(healthy, len(said) == 0, netip.Addr{}, n.name, "the log of %s says: %q", n.name, said)
	}
}
