package sim

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/ipam/assignment"
)

// On each node, the lines "assigned" and "released" of an address have to alternate, and to name the pod
// whose sandbox has the address.

// simAssignments is what the log of a node says.
type simAssignments struct {
	mu     sync.Mutex
	unread []assignmentLine
	// open has the assignments without a release. saved is its state when the history was last saved.
	open, saved map[netip.Addr]assignment.Record
}

// assignmentLine is a decoded line of the log.
type assignmentLine struct {
	assignment.Record
	event assignment.Event
}

// assignmentLog passes the lines about assignments to a function, and all lines to its Handler.
type assignmentLog struct {
	slog.Handler
	add func(assignmentLine)
}

func (l assignmentLog) Handle(ctx context.Context, r slog.Record) error {
	v := map[string]string{}
	for a := range r.Attrs {
		v[a.Key] = a.Value.String()
	}
	if v["event"] != "" {
		l.add(assignmentLine{event: assignment.Event(v["event"]),
			Address: netip.MustParseAddr(v["address"]), Pool: v["pool"], Namespace: v["namespace"], Pod: v["pod"], PodUID: v["podUID"],
			Owner: v["owner"], Interface: v["interface"], Node: v["node"], Reason: assignment.Reason(v["reason"])})
	}
	return l.Handler.Handle(ctx, r)
}

// followAssignments returns the log of a new agent, which it reads.
func (h *sim) followAssignments(n *simNode, a *simAgent) *slog.Logger {
	s := &n.assignments
	if s.open == nil {
		s.open, s.saved = map[netip.Addr]assignment.Record{}, map[netip.Addr]assignment.Record{}
	}
	return slog.New(assignmentLog{simLog{slog.DiscardHandler, n}, func(line assignmentLine) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !a.process.dead.Load() {
			s.unread = append(s.unread, line)
		}
	}})
}

// saveOrLoseHistory is the fate of the history when its agent ends. Every fourth agent loses all that it has
// recorded, and the next agent has to make up for the lines.
func (h *sim) saveOrLoseHistory(n *simNode) {
	h.readAssignmentLines(n)
	s := &n.assignments
	if n.agent.Recorder == nil || (h.seed+uint64(n.boots))%4 == 0 {
		h.count("history of addresses lost")
		s.open = maps.Clone(s.saved)
		return
	}
	if err := n.agent.Recorder.Save(); err != nil {
		h.t.Fatal(err)
	}
	s.saved = maps.Clone(s.open)
}

// readAssignmentLines fails unless the new lines of a node pair up with the earlier ones.
func (h *sim) readAssignmentLines(n *simNode) {
	s := &n.assignments
	s.mu.Lock()
	defer s.mu.Unlock()
	// The lines of one journal write come in a map's order, which would make the runs of a seed differ.
	slices.SortStableFunc(s.unread, func(x, y assignmentLine) int { return x.Address.Compare(y.Address) })
	for _, line := range s.unread {
		h.logf("%s logs %s %s: %s %s %s, %s", n.name, line.Address, line.event, line.Pod, line.PodUID, line.Interface, line.Reason)
		h.count("line " + string(line.event) + ", " + string(line.Reason))
		line.Reason = ""
		before, isOpen := s.open[line.Address]
		switch {
		case line.event == assignment.Assigned && !isOpen && line.Node == n.name:
			s.open[line.Address] = line.Record
		case line.event == assignment.Released && before == line.Record:
			delete(s.open, line.Address)
		default:
			h.failOrCount("%s logs %s %+v, and its open assignment is %+v", n.name, line.event, line.Record, before)
		}
	}
	s.unread = nil
}

// checkAnswerIsLogged fails unless the log names the pod that an ADD was answered for.
func (h *sim) checkAnswerIsLogged(p *simPod, ifname string, got *cni.AddResult) {
	h.readAssignmentLines(p.node)
	for _, a := range got.Addresses {
		r := p.node.assignments.open[a.Prefix.Addr()]
		if isOwn := r.PodUID == p.uid && r.Namespace == p.namespace && r.Pod == p.name && r.Interface == ifname; !isOwn && !h.hasOvertaken(r.PodUID, p) {
			h.failOrCount("%s of %s was answered with %s, and the log says %+v", ifname, p.name, a.Prefix, r)
		}
	}
}

// checkAssignmentLines fails if the log has released an address that a sandbox still has, as long as the
// journal assigns it to that pod.
func (h *sim) checkAssignmentLines() {
	for _, n := range h.nodes {
		if n.agent == nil || !n.agent.serving || len(n.assignments.unread) == 0 {
			continue
		}
		h.readAssignmentLines(n)
		for _, p := range h.running() {
			if p.node != n {
				continue
			}
			for _, e := range n.agent.Lessee.OfPod(p.uid) {
				hasIt := p.uses(e.Addr) && e.Answered() && e.Container == p.sandbox.container
				if r := n.assignments.open[e.Addr]; hasIt && r.PodUID != p.uid {
					h.failOrCount("%s has %s, and the log says %+v", p.name, e.Addr, r)
				}
			}
		}
	}
}

// checkAllReleasesAreLogged fails if an assignment is open after all pods have ended.
func (h *sim) checkAllReleasesAreLogged() {
	for _, n := range h.nodes {
		h.readAssignmentLines(n)
		for _, r := range n.assignments.open {
			h.failOrCount("%s has not logged the release of %+v", n.name, r)
		}
	}
}
