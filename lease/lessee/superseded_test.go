package lessee_test

import (
	"net/netip"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// addSeen is an ADD whose network namespace the caller can see.
func (n *node) addSeen(p pod, id string, pools ...lessee.Pool) sandbox {
	n.w.Helper()
	r := p.request(id, pools...)
	r.Netns = "dir/" + id
	entries, err := n.Acquire(n.w.Context(), r)
	if err != nil {
		n.w.Fatalf("ADD of %s: %v\n%s", id, err, n.w)
	}
	return sandbox{pod: p, id: id, addrs: []netip.Addr{entries[0].Addr}}
}

// superseded returns the uses that have to end.
func (n *node) superseded() (uses []lessee.OldUse) {
	n.w.Helper()
	for _, u := range n.OldUses() {
		is, err := n.IsSuperseded(n.w.Context(), u)
		if err != nil {
			n.w.Fatal(err)
		}
		if is {
			uses = append(uses, u)
		}
	}
	return uses
}

func (n *node) wantSuperseded(sandboxes ...string) {
	n.w.Helper()
	uses := n.superseded()
	for i, u := range uses {
		if len(uses) != len(sandboxes) || u.Container != sandboxes[i] || u.Netns != "dir/"+sandboxes[i] {
			n.w.Fatalf("%+v are superseded, want %q", uses, sandboxes)
		}
	}
	if len(uses) < len(sandboxes) {
		n.w.Fatalf("no sandbox is superseded, want %q\n%s", sandboxes, n.w)
	}
}

func TestSandboxIsSupersededWhenItsSuccessorOnAnotherNodeGetsTheAddress(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		old := a.addSeen(w.member("db-0", a), "old", p)
		successor := w.member("db-0", b)
		a.wantSuperseded()
		b.addSeen(successor, "new", p)
		a.watch(0)
		a.wantSuperseded("old")
		b.wantSuperseded()

		a.EndUse(a.superseded()[0])
		a.tidy()
		a.wantState(old.addrs[0], "")
		a.del(old)
		b.wantState(old.addrs[0], lessee.Assigned)
	})
}

func TestOnlyThePredecessorIsSupersededOnOneNode(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		old := a.addSeen(w.member("db-0", a), "old", p)
		successor := w.member("db-0", a)
		first, second := a.addSeen(successor, "first", p), a.addSeen(successor, "second", p)
		a.restart()
		a.wantSuperseded("old")
		a.del(first)
		a.del(second) // The entry now begins with the predecessor's sandbox.
		a.wantSuperseded("old")
		next := a.addSeen(successor, "third", p)
		a.EndUse(a.superseded()[0])
		a.wantSuperseded()
		if !a.Has(lessee.Sandbox{Owner: next.owner(), Container: next.id}, old.addrs[0]) {
			w.Errorf("the successor has lost its address\n%s", w)
		}
	})
}

func TestSourceOfAMigrationIsSupersededOnlyWhenItsPodIsGone(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		source, target := w.member("launcher-a", a), w.member("launcher-b", b)
		source.machine, target.machine = "vm", "vm"
		w.wantAddrs(a.addSeen(source, "source", p).addrs, b.addSeen(target, "target", p).addrs)
		a.watch(0)
		a.wantSuperseded()
		w.cluster.DeletePod(namespace, source.name)
		a.wantSuperseded("source")
	})
}

func TestNoSandboxIsSupersededWithoutTheCluster(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		a.addSeen(w.member("db-0", a), "old", p)
		b.addSeen(w.member("db-0", b), "new", p)
		a.watch(0)
		for _, method := range []string{"PodAt", "Block"} {
			w.fault = always(method, leasetest.Refused)
			if is, err := a.IsSuperseded(w.Context(), a.OldUses()[0]); is || err == nil {
				w.Errorf("while %s fails, the sandbox is superseded: %t, %v", method, is, err)
			}
		}
	})
}

// A static pod runs without its mirror pod.
func TestSandboxIsNotSupersededByTheLossOfItsLeaseAlone(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		s := a.addSeen(w.pod("web", a), "only", pool("p", 0, "10.0.0.1-10.0.0.9"))
		w.cluster.DeletePod(namespace, s.name)
		w.change(s.addrs[0], func(b *lease.Block) error { b.Leases = nil; return nil })
		if err := a.Observe(w.block(s.addrs[0])); err != nil || len(a.OldUses()) != 1 {
			w.Fatalf("the uses in doubt are %+v, %v", a.OldUses(), err)
		}
		a.wantSuperseded()
	})
}
