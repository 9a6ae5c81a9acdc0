package lessee_test

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// choosing returns a request for static addresses.
func (p pod) choosing(container string, from lessee.Pool, static ...string) leasetest.Ask {
	r := p.request(container, from)
	r.OnlyChosen = true
	for _, text := range static {
		r.Chosen = append(r.Chosen, addr(text))
	}
	return r
}

// choose is an ADD that must get the address.
func (n *node) choose(p pod, container string, from lessee.Pool, static string) {
	n.w.Helper()
	got, err := n.Acquire(n.w.Context(), p.choosing(container, from, static))
	if err != nil || len(got) != 1 || got[0].Addr != addr(static) {
		n.w.Fatalf("%s chose %s and got %v, %v\n%s", p.name, static, got, err, n.w)
	}
}

// wantTaken is an ADD that must fail because the address is taken.
func (n *node) wantTaken(p pod, container string, from lessee.Pool, static string) *lessee.TakenError {
	n.w.Helper()
	got, err := n.Acquire(n.w.Context(), p.choosing(container, from, static))
	taken, ok := errors.AsType[*lessee.TakenError](err)
	if !ok {
		n.w.Fatalf("%s chose %s, which is taken, and got %v, %v\n%s", p.name, static, got, err, n.w)
	}
	return taken
}

func TestChosenAddressCostsWhatAnyAddressCosts(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 16, "10.0.0.0-10.0.0.255")
		w.costs(func() { a.choose(w.pod("cold", a), "c1", p, "10.0.0.77") }, "Block", "PutBlock")
		a.add(w.pod("other", a), p)
		free := a.Free()[3]
		w.costs(func() { a.choose(w.pod("warm", a), "c2", p, free.String()) })
	})
}

func TestSecondPodWithTheSameChoiceIsToldOfTheFirst(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		a.choose(w.pod("first", a), "c1", p, "10.0.0.7")
		if taken := a.wantTaken(w.pod("second", a), "c2", p, "10.0.0.7"); taken.Entry.Pod != "first" {
			w.Errorf("the holder is %+v", taken)
		}
		a.choose(w.member("db-0", a), "c3", p, "10.0.0.8")
		b := w.node("b")
		if taken := b.wantTaken(w.pod("third", b), "c4", p, "10.0.0.8"); taken.Holder.Pod != "db-0" {
			w.Errorf("the holder is %+v", taken)
		}
	})
}

// exchange lets a node see its blocks and do what is due.
func (n *node) exchange() {
	n.w.Helper()
	for _, b := range n.leases().Blocks {
		if err := n.Observe(b); err != nil {
			n.w.Fatal(err)
		}
	}
	n.tidy()
}

func TestNodeYieldsAFreeAddressThatAPodElsewhereHasChosen(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 16, "10.0.0.0-10.0.0.15")
		b.add(w.pod("any", b), p)
		want := b.Free()[5].String()
		gateway := w.pod("gateway", a)
		if taken := a.wantTaken(gateway, "c1", p, want); taken.Node.Name != "b" {
			w.Errorf("the holder is %+v", taken)
		}
		b.exchange()
		a.choose(gateway, "c2", p, want)
		if block := w.block(addr(want)); len(block.Pins) > 0 {
			w.Errorf("pins are left: %v", block.Pins)
		}
	})
}

func TestPodThatWaitsForAnAddressGetsItNext(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.1")
		first := b.add(w.pod("first", b), p)
		waits := w.pod("waits", a)
		a.wantTaken(waits, "c1", p, "10.0.0.1")
		b.exchange()
		b.wantState(addr("10.0.0.1"), lessee.Assigned)
		if taken := b.wantTaken(w.pod("also-waits", b), "c3", p, "10.0.0.1"); !strings.Contains(taken.Error(), "pod "+namespace+"/first has it") {
			w.Errorf("one pod has the address and another one waits for it, and a third one is told %q", taken)
		}
		b.del(first)
		w.pass(2 * coolDown)
		if _, err := b.tryAdd(w.Context(), w.pod("any", b), p); err == nil {
			w.Error("another pod got the address")
		}
		b.exchange()
		a.choose(waits, "c2", p, "10.0.0.1")
	})
}

// The node of a StatefulSet's pod picks an address, and before its pin is written, a pod of another
// node pins the same one.
func TestPlacementLeavesAnAddressThatAPodHasPinnedFirst(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 16, "10.0.0.0-10.0.0.15")
		a.add(w.pod("any", a), p)
		var static netip.Addr
		w.fault = func(c leasetest.Call) leasetest.Fault {
			if c.Method == "PutBlock" && !static.IsValid() {
				for _, e := range a.Entries() {
					if e.State == lessee.Placing {
						static = e.Addr
						w.hold(static.String(), singlePod("waits"))
					}
				}
			}
			return leasetest.Fault{}
		}
		if s := a.add(w.member("db-0", a), p); !static.IsValid() || s.addrs[0] == static {
			w.Errorf("db-0 got %v, and the other pod has pinned %s", s.addrs, static)
		}
		a.exchange()
		if block := w.block(static); block.LeasedTo(a.id.UID).Has(lease.Offset(static)) {
			w.Errorf("the address is not yielded\n%s", w)
		}
	})
}

func TestIdentityMovesToItsChosenAddress(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		old := a.add(w.member("db-0", a), p)
		a.del(old)
		again := w.member("db-0", a)
		keeps := again.choosing("c1", p, "10.0.0.8")
		keeps.OnlyChosen = false
		if got, err := a.Acquire(w.Context(), keeps); err != nil || got[0].Addr != old.addrs[0] {
			w.Fatalf("without OnlyChosen, the identity got %v, %v", got, err)
		}
		a.choose(w.member("db-0", a), "c2", p, "10.0.0.8")
		b.choose(w.member("db-0", b), "c3", p, "10.0.0.8")
		w.pass(time.Hour)
		b.choose(w.member("db-0", b), "c4", p, "10.0.0.9")
	})
}

// The endpoint went with an operator's object, and the lease with its node.
func TestIdentityGetsItsChosenAddressThatIsPinnedToItWithoutAnEndpoint(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		w.hold("10.0.0.7", lease.Identity{Namespace: namespace, Pod: "db-0", Interface: ifname})
		a.choose(w.member("db-0", a), "c1", pool("p", 0, "10.0.0.1-10.0.0.9"), "10.0.0.7")
		a.wantState(addr("10.0.0.7"), lessee.Assigned)
		if e, err := w.cluster.Endpoint(w.Context(), namespace, "db-0"); !e.Has(addr("10.0.0.7")) {
			t.Errorf("the pod is answered, and its endpoint is %+v, %v", e, err)
		}
	})
}

// A restore of etcd undoes the lease of an address that a failed ADD had begun to pin.
func TestUnfinishedPinWithoutALeaseKeepsNoPodFromItsChosenAddress(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.0-10.0.0.15")
		web := w.member("web-0", a)
		w.fault = always("PutEndpoint", leasetest.Refused)
		_, err := a.Acquire(w.Context(), web.choosing("c1", p, "10.0.0.7"))
		w.wantErr(err, lease.ErrRefused)
		w.fault = nil
		a.loseBlock(addr("10.0.0.7"), func(*lease.Block) {})
		a.wantState(addr("10.0.0.7"), lessee.Placing)
		a.tidy()
		a.choose(web, "c2", p, "10.0.0.7")
	})
}
