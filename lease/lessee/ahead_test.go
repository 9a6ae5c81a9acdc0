package lessee_test

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// place places the first address of a pod ahead of its ADD, and returns it.
func (n *node) place(p pod, pools ...lessee.Pool) netip.Addr {
	n.w.Helper()
	r := p.request("", pools...)
	r.PlaceAhead = true
	if err := n.Prepare(n.w.Context(), r); err != nil {
		n.w.Fatalf("Prepare of %s: %v\n%s", p.name, err, n.w)
	}
	for _, e := range n.Entries() {
		if e.Owner == p.owner() && e.Prepared() {
			return e.Addr
		}
	}
	n.w.Fatalf("nothing was placed for %s\n%s", p.name, n.w)
	return netip.Addr{}
}

// wantGone fails unless nothing is left of an address that was placed for an identity.
func (n *node) wantGone(p pod, addr netip.Addr) {
	n.w.Helper()
	n.wantState(addr, lessee.Cooling)
	b := n.w.block(addr)
	if pin, ok := b.PinAt(addr); ok {
		n.w.Errorf("%s is pinned to %s", addr, pin.Identity)
	}
	e, err := n.w.cluster.Endpoint(n.w.Context(), namespace, p.name)
	if err != nil && !errors.Is(err, lease.ErrNotFound) {
		n.w.Fatal(err)
	}
	for _, a := range e.Addresses {
		if a.Addr == addr {
			n.w.Errorf("the endpoint names %s", addr)
		}
	}
}

func TestFirstAddressThatWasPlacedAheadCostsTheAddNothing(t *testing.T) {
	history(t, func(w *world) {
		n, v4, v6 := w.node("a"), pool("v4", 16, "10.0.0.0-10.0.0.15"), pool("v6", 16, "fd00::-fd00::f")
		n.add(w.pod("warm", n), v4, v6)
		web := w.member("web-0", n)
		addr := n.place(web, v4, v6)
		n.restart()
		var s sandbox
		w.costs(func() { s = n.add(web, v4, v6) })
		if len(s.addrs) != 2 || s.addrs[0] != addr {
			t.Errorf("the ADD was answered with %v, want %s first", s.addrs, addr)
		}
		// The address now belongs to the identity permanently.
		next := w.recreate(s, n, n)
		n.GiveUp(web.uid)
		n.tidy()
		w.wantAddrs(n.add(next, v4, v6).addrs, s.addrs)
	})
}

func TestPlacedAddressIsResumedOnlyAfterAnAddOnAnyNode(t *testing.T) {
	for _, wasUsed := range []bool{false, true} {
		history(t, func(w *world) {
			a, b, v4 := w.node("a"), w.node("b"), pool("v4", 16, "10.0.0.0-10.0.0.15")
			first := w.member("web-0", a)
			placed := a.place(first, v4)
			a.GiveUp(first.uid)
			if wasUsed {
				b.del(b.add(w.member("web-0", b), v4))
				a.watch(0)
			}
			got, err := a.Acquire(w.Context(), w.member("web-0", a).request("sandbox"))
			if (len(got) == 1 && got[0].Addr == placed) != wasUsed || errors.Is(err, lessee.ErrNoPool) == wasUsed {
				t.Errorf("%s was used: %t, and the pod without pools gets %v, %v", placed, wasUsed, got, err)
			}
		})
	}
}

func TestAddressThatNoAddAsksForIsGivenUp(t *testing.T) {
	for claim, end := range map[string]func(n *node, p pod){
		"the pod will not ask":          func(n *node, p pod) { n.GiveUp(p.uid) },
		"the pod is gone":               func(n *node, p pod) { n.releasePod(p.uid) },
		"the agent restarts after that": func(n *node, p pod) { n.GiveUp(p.uid); n.tidy(); n.restart() },
		"the pod does not start":        func(n *node, _ pod) { n.w.pass(aheadFor + time.Second) },
	} {
		history(t, func(w *world) {
			n, v4 := w.node("a"), pool("v4", 0, "10.0.0.1-10.0.0.4")
			web := w.member("web-0", n)
			addr := n.place(web, v4)
			n.tidy()
			n.wantState(addr, lessee.Assigned)
			end(n, web)
			n.tidy()
			n.wantGone(web, addr)
			if t.Failed() {
				t.Fatal(claim)
			}
		})
	}
}

func TestGivenUpAddressLeavesTheEndpointDespiteConflicts(t *testing.T) {
	for _, lasts := range []bool{false, true} {
		history(t, func(w *world) {
			n := w.node("a")
			web := w.member("web-0", n)
			addr := n.place(web, pool("v4", 0, "10.0.0.1-10.0.0.4"))
			n.GiveUp(web.uid)
			w.fault = once("PutEndpoint", 1, leasetest.Conflict)
			if lasts {
				w.fault = always("PutEndpoint", leasetest.Conflict)
				w.wantErr(n.Tidy(w.Context()), lease.ErrConflict)
				w.fault = nil
			}
			n.tidy()
			n.wantGone(web, addr)
		})
	}
}

// aheadFor is how long an address that was placed ahead waits for its ADD.
const aheadFor = 5 * time.Minute

func (n *node) releasePod(uid string) {
	n.w.Helper()
	n.ReleasePod(uid)
}

// The ADD knows the network's configuration. The next pod of the name may name other pools.
func TestAddGetsWhatItAsksForWhateverWasPlacedAhead(t *testing.T) {
	history(t, func(w *world) {
		n, wrong, right := w.node("a"), pool("wrong", 0, "10.0.0.1-10.0.0.4"), pool("right", 0, "10.1.0.1-10.1.0.4")
		six := pool("six", 0, "fd00::1-fd00::4")
		for name, next := range map[string]func(p pod) pod{
			"web-0": func(p pod) pod { return p },
			"web-1": func(p pod) pod { return w.member(p.name, n) },
		} {
			web := w.member(name, n)
			addr := n.place(web, wrong, six)
			s := n.add(next(web), right)
			if len(s.addrs) != 1 || !right.Ranges.Contains(s.addrs[0]) {
				t.Errorf("%s got %v", name, s.addrs)
			}
			n.wantGone(web, addr)
		}
	})
}

func TestIdentityKeepsItsAddressWhateverIsPreparedForItsPod(t *testing.T) {
	history(t, func(w *world) {
		a, b, v4 := w.node("a"), w.node("b"), pool("v4", 0, "10.0.0.1-10.0.0.4")
		s := a.add(w.member("web-0", a), v4)
		for _, at := range []*node{a, b} { // the second time it moves
			early := w.recreate(s, a, at)
			if got := at.place(early, pool("other", 0, "10.1.0.1-10.1.0.4")); got != s.addrs[0] {
				t.Errorf("%s was placed for an identity that has %v", got, s.addrs)
			}
			at.GiveUp(early.uid)
			at.releasePod(early.uid)
			at.tidy()
			at.wantState(s.addrs[0], lessee.Retained)
		}
		w.wantAddrs(b.add(w.member("web-0", b), v4).addrs, s.addrs)
	})
}

func TestPlacementThatFailsIsFinishedByTheAdd(t *testing.T) {
	for _, lost := range []string{"PutBlock", "PutEndpoint"} {
		history(t, func(w *world) {
			n, v4 := w.node("a"), pool("v4", 16, "10.0.0.0-10.0.0.15")
			n.add(w.pod("warm", n), v4)
			web := w.member("web-0", n)
			r := web.request("", v4)
			r.PlaceAhead = true
			w.fault = always(lost, leasetest.Late)
			if err := n.Prepare(w.Context(), r); err == nil {
				t.Fatalf("Prepare succeeds though no answer to %s comes", lost)
			}
			w.fault = nil
			s := n.add(web, v4)
			w.cluster.Land()
			n.watch(0)
			n.GiveUp(web.uid)
			n.tidy()
			n.wantState(s.addrs[0], lessee.Assigned)
			next := w.recreate(s, n, n)
			w.wantAddrs(n.add(next, v4).addrs, s.addrs)
		})
	}
}

// A backup brings the endpoint back, and its address is free.
func TestAddressThatARestoredEndpointNamesWaitsForTheAdd(t *testing.T) {
	history(t, func(w *world) {
		n, v4 := w.node("a"), pool("v4", 0, "10.0.0.1-10.0.0.4")
		addr := netip.MustParseAddr("10.0.0.3")
		_, err := w.cluster.PutEndpoint(w.Context(), lease.Endpoint{
			Namespace: namespace, Pod: "web-0", PodUID: "before", Sticky: true,
			Addresses: []lease.EndpointAddress{{Interface: ifname, Addr: addr, Detail: v4.Detail(addr)}},
		})
		if err != nil {
			t.Fatal(err)
		}
		early := w.member("web-0", n)
		r := early.request("", v4)
		r.PlaceAhead = true
		if err := n.Prepare(w.Context(), r); err != nil {
			t.Fatal(err)
		}
		n.GiveUp(early.uid)
		n.tidy()
		w.wantAddrs(n.add(w.member("web-0", n), v4).addrs, []netip.Addr{addr})
	})
}

// The node may lease the address again as a free one, and the entry would then answer an ADD without a pin.
func TestPreparedAddressThatLostItsBlockWhileNoAgentRanIsPinnedAgain(t *testing.T) {
	history(t, func(w *world) {
		n, p := w.node("a"), pool("p", 2, "10.0.0.1-10.0.0.2")
		web := w.member("web-0", n)
		if err := w.cluster.DeleteBlock(w.Context(), w.block(n.place(web, p))); err != nil {
			w.Fatal(err)
		}
		n.restart()
		n.add(w.pod("other", n), p)
		got := n.add(web, p).addrs[0]
		b := w.block(got)
		if pin, _ := b.PinAt(got); pin.Identity != web.identity() {
			w.Errorf("%s was answered with %s, which is not pinned to it\n%s", web.name, got, w)
		}
	})
}
