package lessee_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func everyPodLives(*lessee.Entry) bool { return true }

// wantReaffirm is a Reaffirm that must finish, and change a block or not.
func (n *node) wantReaffirm(change bool) {
	n.w.Helper()
	if changed, err := n.Reaffirm(n.w.Context(), everyPodLives); err != nil || changed != change {
		n.w.Fatalf("Reaffirm on %s: %t, %v, want %t\n%s", n.id.Name, changed, err, change, n.w)
	}
}

// wantLeasedTo fails unless a node leases the address; "" is none.
func (w *world) wantLeasedTo(addr netip.Addr, want string) {
	w.Helper()
	b := w.block(addr)
	if got, _ := b.LesseeOf(addr); got.Name != want {
		w.Fatalf("%s is leased to %q, want %q\n%s", addr, got.Name, want, w)
	}
}

// wantPinnedTo fails unless the address is pinned to the identity; the zero value is no pin.
func (w *world) wantPinnedTo(addr netip.Addr, want lease.Identity) {
	w.Helper()
	b := w.block(addr)
	if got, _ := b.PinAt(addr); got.Identity != want {
		w.Fatalf("%s is pinned to %s, want %s\n%s", addr, got.Identity, want, w)
	}
}

// loseBlock empties the block of an address and applies a change, and the node's agent is replaced, so that no watch tells.
func (n *node) loseBlock(addr netip.Addr, then func(*lease.Block)) {
	n.w.Helper()
	n.w.change(addr, func(b *lease.Block) error { b.Leases, b.Pins = nil, nil; then(b); return nil })
	n.restart()
}

func TestReaffirmMakesNoRequestWhileTheBlocksAreRight(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		a.add(w.pod("front", a), p)
		a.add(w.member("web-0", a), p)
		a.add(w.launch("vm", "launcher-1", a), p)
		w.costs(func() { a.wantReaffirm(false) })
	})
}

func TestReaffirmLeasesAndPinsWhatABlockHasLost(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		front, web, vm := a.add(w.pod("front", a), p), a.add(w.member("web-0", a), p), a.add(w.launch("vm", "launcher-1", a), p)
		a.loseBlock(web.addrs[0], func(*lease.Block) {})
		a.wantReaffirm(true)
		for _, s := range []sandbox{front, web, vm} {
			w.wantLeasedTo(s.addrs[0], "a")
		}
		w.wantPinnedTo(front.addrs[0], lease.Identity{})
		w.wantPinnedTo(web.addrs[0], web.identity())
		w.wantPinnedTo(vm.addrs[0], vm.identity())
		w.wantBearers(vm.addrs[0], false, vm)
		w.costs(func() { a.wantReaffirm(false) })
	})
}

func TestIdentityGetsItsPinBackFromItsOwnPod(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		web, vm := a.add(w.member("web-0", a), p), a.add(w.launch("vm", "launcher-1", a), p)
		a.loseBlock(web.addrs[0], func(b *lease.Block) {
			b.Hold(web.addrs[0], singlePod("web-0"))
			b.Hold(vm.addrs[0], singlePod("launcher-1"))
		})
		a.wantReaffirm(true)
		w.wantPinnedTo(web.addrs[0], web.identity())
		w.wantPinnedTo(vm.addrs[0], vm.identity())
		w.wantBearers(vm.addrs[0], false, vm)
		w.costs(func() { a.wantReaffirm(false) })
	})
}

func TestReplacementOfAPodsOwnPinGoesOnAfterEachRefusedUpdate(t *testing.T) {
	for nth := 1; nth <= 4; nth++ {
		history(t, func(w *world) {
			a := w.node("a")
			s := a.add(w.member("web-0", a), pool("p", 0, "10.0.0.1-10.0.0.9"))
			a.loseBlock(s.addrs[0], func(b *lease.Block) { b.Hold(s.addrs[0], singlePod(s.name)) })
			updates := 0
			w.fault = func(c leasetest.Call) leasetest.Fault {
				if c.Method == "PutBlock" {
					if updates++; updates >= nth {
						return leasetest.Fault{Kind: leasetest.Refused}
					}
				}
				return leasetest.Fault{}
			}
			_, err := a.Reaffirm(w.Context(), everyPodLives)
			w.wantErr(err, lease.ErrRefused)
			w.fault = nil
			a.wantReaffirm(true)
			w.wantPinnedTo(s.addrs[0], s.identity())
		})
	}
}

func TestReaffirmLeavesThePinOfAnotherPodThatMayUseTheAddress(t *testing.T) {
	namesake := singlePod("web-0")
	namesake.Namespace = "elsewhere"
	several := lease.Holder{Kind: lease.HolderSeveralPods, Namespace: namespace, Name: "web-0"}.Identity()
	for _, other := range []lease.Identity{singlePod("front"), namesake, several} {
		history(t, func(w *world) {
			a := w.node("a")
			at := a.add(w.member("web-0", a), pool("p", 0, "10.0.0.1-10.0.0.9")).addrs[0]
			a.loseBlock(at, func(b *lease.Block) { b.Hold(at, other) })
			a.wantReaffirm(true)
			w.wantPinnedTo(at, other)
			w.costs(func() { a.wantReaffirm(false) })
		})
	}
}

func TestWaitingPodDoesNotTakeThePlaceOfALostPin(t *testing.T) {
	for _, isLeased := range []bool{false, true} {
		history(t, func(w *world) {
			a := w.node("a")
			p := pool("p", 0, "10.0.0.1-10.0.0.9")
			front, web, vm := a.add(w.pod("front", a), p), a.add(w.member("web-0", a), p), a.add(w.launch("vm", "launcher-1", a), p)
			a.loseBlock(web.addrs[0], func(b *lease.Block) {
				if isLeased {
					b.Claim(a.id, 1<<lease.Offset(front.addrs[0])|1<<lease.Offset(web.addrs[0])|1<<lease.Offset(vm.addrs[0]))
				}
			})
			for _, s := range []sandbox{front, web, vm} {
				a.wantTaken(w.pod("after-"+s.name, a), "c-"+s.name, p, s.addrs[0].String())
			}
			a.wantReaffirm(true)
			w.wantPinnedTo(front.addrs[0], singlePod("after-front"))
			w.wantPinnedTo(web.addrs[0], web.identity())
			w.wantPinnedTo(vm.addrs[0], vm.identity())
		})
	}
}

func TestReaffirmTakesNothingFromOthers(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		leased, pinned := a.add(w.member("web-0", a), p).addrs[0], a.add(w.member("web-1", a), p).addrs[0]
		db := lease.Identity{Namespace: namespace, Pod: "db-0", Interface: ifname}
		a.loseBlock(leased, func(block *lease.Block) {
			block.Claim(b.id, 1<<lease.Offset(leased))
			block.Hold(pinned, db)
		})
		a.wantReaffirm(false)
		w.wantLeasedTo(leased, "b")
		w.wantPinnedTo(leased, lease.Identity{})
		w.wantLeasedTo(pinned, "")
		w.wantPinnedTo(pinned, db)
	})
}

func TestReaffirmNeedsThePodAndTheTrustOfTheNode(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		at := a.add(w.member("web-0", a), pool("p", 0, "10.0.0.1-10.0.0.9")).addrs[0]
		a.loseBlock(at, func(*lease.Block) {})
		w.costs(func() {
			if changed, err := a.Reaffirm(w.Context(), func(*lessee.Entry) bool { return false }); changed || err != nil {
				t.Errorf("without the pod: %t, %v", changed, err)
			}
			w.pass(2 * a.TrustedUntil().Sub(a.Entries()[0].Since))
			a.wantReaffirm(false)
		})
	})
}

func TestReaffirmMakesOneAttempt(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		at := a.add(w.member("web-0", a), pool("p", 0, "10.0.0.1-10.0.0.9")).addrs[0]
		a.loseBlock(at, func(*lease.Block) {})
		w.fault = once("PutBlock", 1, leasetest.Refused)
		w.costs(func() {
			_, err := a.Reaffirm(w.Context(), everyPodLives)
			w.wantErr(err, lease.ErrRefused)
		}, "Block", "PutBlock")
		a.wantReaffirm(true)
		w.wantLeasedTo(at, "a")
	})
}

func TestReaffirmRecordsBothPodsOfAMigrationAgain(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		source, target := a.add(w.launch("vm", "launcher-1", a), p), b.add(w.launch("vm", "launcher-2", b), p)
		at := source.addrs[0]
		w.dropBearers(at)
		a.watch(0)
		b.watch(0)
		b.wantReaffirm(true)
		a.wantReaffirm(true)
		w.wantBearers(at, false, target, source)
		w.wantLeasedTo(at, "b")
	})
}

// A StatefulSet has adopted the pod after its ADD.
func TestNothingIsPreparedAfterTheAddOfAnAddressWithoutALease(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		s := a.add(w.pod("web-0", a), p)
		a.loseBlock(s.addrs[0], func(*lease.Block) {})
		r := s.request("", p)
		r.Sticky, r.PlaceAhead = true, true
		if err := a.Prepare(w.Context(), r); err != nil || len(a.Entries()) != 1 {
			w.Errorf("Prepare returned %v, and the journal has %d addresses\n%s", err, len(a.Entries()), w)
		}
	})
}

func TestInterfaceGetsOneAddressAfterTheLeaseOfAReplacedOneHasReturned(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		first := a.add(w.pod("front", a), p)
		a.loseBlock(first.addrs[0], func(*lease.Block) {})
		w.pass(time.Second)
		second := a.add(first.pod, p)
		if _, err := a.Reaffirm(w.Context(), everyPodLives); err != nil {
			w.Fatal(err)
		}
		w.wantLeasedTo(first.addrs[0], "a")
		a.wantNoRecall(first.pod)
		w.wantAddrs(a.add(first.pod, p).addrs, second.addrs)
	})
}
