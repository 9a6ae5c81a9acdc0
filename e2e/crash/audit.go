package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/agent/inspect"
	"github.com/holdfast-ipam/holdfast/e2e/checker"
	"github.com/holdfast-ipam/holdfast/e2e/cluster"
	"github.com/holdfast-ipam/holdfast/internal/feature/audit"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// audit checks running sandboxes during the faults: the node's journal must record the sandbox, and the block
// must let the node use the address for this pod. audit reads journal and block between two reads of the
// ledger, and skips a sandbox that was not running throughout.
func (w *world) audit(ctx context.Context) {
	dice := w.dice("audit")
	for apitest.Pause(ctx, between(dice, 200*time.Millisecond, 2*time.Second)) {
		w.auditJournal(ctx, w.nodes[dice.IntN(len(w.nodes))])
		w.auditBlocks(ctx)
	}
}

// journalOf requests the journal of the node's agent.
func (n *node) journalOf(ctx context.Context) ([]lessee.Entry, error) {
	ctx, cancel := context.WithTimeout(ctx, delLimit)
	defer cancel()
	var text bytes.Buffer
	if err := inspect.Journal(ctx, n.socket(), true, time.Now(), &text); err != nil {
		return nil, err
	}
	entries := []lessee.Entry{}
	err := json.Unmarshal(text.Bytes(), &entries)
	for i := range entries {
		entries[i].NamePhase() // The agent may be of the last release.
	}
	return entries, err
}

func (w *world) auditJournal(ctx context.Context, n *node) {
	before := w.ledger.living(n)
	entries, err := n.journalOf(ctx)
	if err != nil {
		w.tally.add("journals that did not answer")
		return
	}
	w.tally.add("journals audited")
	for _, s := range before {
		for _, prefix := range s.prefixes {
			said := hasAssigned(s, prefix.Addr(), entries)
			if w.ledger.lives(s) {
				w.ledger.expect(journaled, said == "", prefix.Addr(), n.name, "%s lives with %s, and the journal of %s %s", s, prefix, n.name, said)
			}
		}
	}
}

// hasAssigned returns an empty string if the journal assigns the address to the
// sandbox. Otherwise it returns the journal's record of the address.
func hasAssigned(s *sandbox, addr netip.Addr, entries []lessee.Entry) string {
	i := slices.IndexFunc(entries, func(e lessee.Entry) bool { return e.Addr == addr })
	if i < 0 {
		return "has no entry"
	}
	e := entries[i]
	if e.State == lessee.Assigned && e.Owner.PodUID == s.pod.uid && e.Container == s.container {
		return ""
	}
	return fmt.Sprintf("has %s for pod %s, container %s", e.State, e.Owner.PodUID, e.Container)
}

func (w *world) auditBlocks(ctx context.Context) {
	before := w.ledger.living(nil)
	ctx, cancel := context.WithTimeout(ctx, attemptLimit)
	defer cancel()
	snapshot := checker.GatherObjects(ctx, w.objects())
	if len(snapshot.Unseen) > 0 {
		w.tally.add("blocks that could not be read")
		return
	}
	w.tally.add("blocks audited")
	for _, v := range audit.FindViolations(snapshot) {
		if v.Never {
			w.ledger.violate(leased, addrIn(v.Detail), "", "%s", v)
		}
	}
	for _, s := range before {
		for _, prefix := range s.prefixes {
			said := mayUse(s, prefix.Addr(), &snapshot)
			if w.ledger.lives(s) {
				w.ledger.expect(leased, said == "", prefix.Addr(), s.pod.node.name, "%s lives with %s, and its block %s", s, prefix, said)
			}
		}
	}
}

// mayUse returns why the block of an address does not let the sandbox use it,
// or an empty string.
func mayUse(s *sandbox, addr netip.Addr, in *audit.Snapshot) string {
	b := in.BlockOf(addr)
	lessee, leased := b.LesseeOf(addr)
	pin, pinned := b.PinAt(addr)
	pinned = pinned && pin.Holder().OutlivesPod()
	switch uid := s.pod.node.currentUID(); {
	case !b.Prefix().IsValid():
		return "does not exist"
	case !leased:
		return "leases it to no node"
	case lessee.UID != uid:
		return fmt.Sprintf("leases it to %s with UID %s, not %s", lessee.Name, lessee.UID, uid)
	case s.pod.set != nil && !pinned:
		return "has no pin of it"
	case pinned && (s.pod.set == nil || pin.Holder().Key() != namespace+"/"+s.pod.name):
		return "pins it for " + pin.Holder().Key()
	}
	return ""
}

// objects returns a client of the API server in the form that package checker takes.
func (w *world) objects() *cluster.Cluster {
	return &cluster.Cluster{Kube: w.api.kube, CRDs: w.api.crds}
}

func (n *node) currentUID() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.uid
}

// snapshot collects the records of all sources: sandboxes from the ledger, journals from the agents, and
// everything else from the API server.
func (w *world) snapshot(ctx context.Context) audit.Snapshot {
	s := checker.GatherObjects(ctx, w.objects())
	s.Sticky = true
	for _, n := range w.nodes {
		now, err := w.api.kube.CoreV1().Nodes().Get(ctx, n.name, metav1.GetOptions{})
		if err != nil {
			s.Unseen = append(s.Unseen, fmt.Sprintf("node %s: %v", n.name, err))
			continue
		}
		seen := audit.Host{Name: n.name, UID: string(now.UID), Namespaces: []audit.NetworkNamespace{}}
		if seen.Journal, err = n.journalOf(ctx); err != nil {
			s.Unseen = append(s.Unseen, fmt.Sprintf("journal of %s: %v", n.name, err))
		}
		for _, sandbox := range w.ledger.living(n) {
			seen.Namespaces = append(seen.Namespaces, sandbox.seen())
		}
		s.Hosts = append(s.Hosts, seen)
	}
	return s
}

// seen returns the sandbox as its kernel would report it.
func (s *sandbox) seen() audit.NetworkNamespace {
	seen := audit.NetworkNamespace{
		Path: s.container, Sandbox: s.container, Namespace: namespace, Pod: s.pod.name, PodUID: s.pod.uid,
	}
	for _, prefix := range s.prefixes {
		seen.Addresses = append(seen.Addresses, audit.InterfaceAddress{Interface: ifname, Prefix: prefix})
	}
	return seen
}
