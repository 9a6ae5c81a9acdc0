package lessee_test

import (
	"encoding/json"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// An address is taken over by a node and from it again while its watch begins
// again: the watch never says a word of the block.
func TestLeaseThatNoWatchEverShowedIsFoundToHaveEnded(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.1")
		first := a.add(w.member("web-0", a), p)
		a.del(first)
		second := b.add(w.member("web-0", b), p)
		b.del(second)
		third := a.add(w.member("web-0", a), p)
		w.wantAddrs(third.addrs, first.addrs)

		in := lease.BlockOf(first.addrs[0])
		if !slices.Contains(b.Leasing(), in) {
			w.Fatalf("b knows by itself what no watch has told it\n%s", w)
		}
		if err := b.Missing(w.Context(), in); err != nil {
			w.Fatal(err)
		}
		if slices.Contains(b.Leasing(), in) {
			w.Errorf("b thinks that it leases %v\n%s", first.addrs, w)
		}
		b.tidy()
		if e, ok := b.entry(first.addrs[0]); ok {
			w.Errorf("the journal of b still says %v", e)
		}
	})
}

// The DEL may be for the sandbox that is alive.
func TestDelAfterALostJournalGivesNothingBackBeforeThePodIsGone(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.0-10.0.0.15")
		web := w.pod("web-0", a)
		old, now := a.add(web, p), a.add(web, p)
		a.disk.Replace()
		a.boot()
		inUse := []lessee.Entry{{Addr: now.addrs[0], Phase: lessee.PhaseSandboxUnknown, State: lessee.Assigned, Owner: web.owner(), Container: lessee.UnknownSandbox, Detail: json.RawMessage("{}"), Namespace: namespace, Pod: web.name}}
		if err := a.Start(a.leases(), true, inUse, time.Minute); err != nil {
			w.Fatal(err)
		}
		for range 2 {
			if released := a.del(old); len(released) != 0 {
				w.Errorf("the DEL of an old sandbox gave %v back", released)
			}
			if _, err := a.Acquire(w.Context(), web.request(old.id, p)); err != nil {
				w.Error(err)
			}
		}
		if released := a.ReleasePod(web.uid); len(released) != 1 {
			w.Errorf("the end of the pod gave %v back", released)
		}
	})
}

// The pool of the address is gone, so its prefix and gateway are not known.
func TestAddAfterALostJournalGetsAnotherAddressForOneOfNoPool(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.0-10.0.0.15")
		web := w.pod("web-0", a)
		had := a.add(web, p)
		a.disk.Replace()
		a.boot()
		inUse := []lessee.Entry{{Addr: had.addrs[0], Phase: lessee.PhaseSandboxUnknown, State: lessee.Assigned, Owner: web.owner(), Container: lessee.UnknownSandbox, Namespace: namespace, Pod: web.name}}
		if err := a.Start(a.leases(), true, inUse, time.Minute); err != nil {
			w.Fatal(err)
		}
		a.Trust(time.Now().Add(time.Hour))
		if now := a.add(web, p); slices.Equal(now.addrs, had.addrs) {
			w.Errorf("got %v again", now.addrs)
		}
		a.wantState(had.addrs[0], lessee.Assigned)
	})
}

func TestAddAfterALostJournalGetsItsStaticAddressAlthoughItsPoolWasNotKnown(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.0-10.0.0.15")
		web := w.pod("web", a)
		a.choose(web, "c1", p, "10.0.0.7")
		a.disk.Replace()
		a.boot()
		inUse := []lessee.Entry{{Addr: addr("10.0.0.7"), Phase: lessee.PhaseSandboxUnknown, State: lessee.Assigned, Owner: web.owner(), Container: lessee.UnknownSandbox, Namespace: namespace, Pod: web.name}}
		if err := a.Start(a.leases(), true, inUse, time.Minute); err != nil {
			w.Fatal(err)
		}
		a.Trust(time.Now().Add(time.Hour))
		a.choose(web, "c2", p, "10.0.0.7")
		if got := a.OfPod(web.owner().PodUID); len(got) != 1 || !got[0].PoolKnown() {
			w.Errorf("the journal has %+v, want the address with its pool", got)
		}
	})
}

// A restored pod's network status names an IPv4 address of its node, and no IPv6 address.
func TestPreparationPutsNoCopiedAddressBeforeAKeptOne(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		v4, v6 := pool("v4", 0, "10.0.0.0-10.0.0.15"), pool("v6", 0, "fd00::-fd00::f")
		kept, copied := b.add(w.member("web-0", b), v4, v6), a.add(w.pod("other", a), v4).addrs[0]
		b.del(kept)
		web := w.member("web-0", a)
		a.disk.Replace()
		a.boot()
		inUse := []lessee.Entry{{Addr: copied, Phase: lessee.PhaseSandboxUnknown, State: lessee.Assigned, Owner: web.owner(), Container: lessee.UnknownSandbox, Namespace: namespace, Pod: web.name}}
		if err := a.Start(a.leases(), true, inUse, time.Minute); err != nil {
			w.Fatal(err)
		}
		a.Trust(time.Now().Add(time.Hour))
		r := web.request("", v4, v6)
		r.Chosen = []netip.Addr{copied}
		if err := a.Prepare(w.Context(), r); err != nil {
			w.Fatal(err)
		}
		r.Container = "next"
		got, err := a.Acquire(w.Context(), r)
		if err != nil || len(got) != 2 {
			w.Fatalf("got %v, %v", got, err)
		}
		w.wantAddrs([]netip.Addr{got[0].Addr, got[1].Addr}, kept.addrs)
	})
}

func TestAddAfterALostJournalGetsTheFamilyThatIsNotKnown(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		v4, v6 := pool("v4", 0, "10.0.0.0-10.0.0.15"), pool("v6", 0, "fd00::-fd00::f")
		web := w.pod("web-0", a)
		had := a.add(web, v4, v6)
		a.disk.Replace()
		a.boot()
		inUse := []lessee.Entry{{Addr: had.addrs[1], Phase: lessee.PhaseSandboxUnknown, State: lessee.Assigned, Owner: web.owner(), Container: lessee.UnknownSandbox, Detail: json.RawMessage("{}"), Namespace: namespace, Pod: web.name}}
		if err := a.Start(a.leases(), true, inUse, time.Minute); err != nil {
			w.Fatal(err)
		}
		a.Trust(time.Now().Add(time.Hour))
		if got, err := a.Recall(w.Context(), web.request("next")); err != nil || len(got) != 0 {
			w.Errorf("what is known of was taken for all there is: %v, %v", got, err)
		}
		now := a.add(web, v4, v6)
		if len(now.addrs) != 2 || now.addrs[1] != had.addrs[1] {
			w.Errorf("had %v, got %v", had.addrs, now.addrs)
		}
	})
}
