package lessee_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

// restoreBlock gives a block its content of an earlier time again, and starts the processes of all
// nodes again, without their leases.
func (w *world) restoreBlock(then lease.Block) {
	w.Helper()
	then.Version = w.block(then.Prefix().Addr()).Version
	if _, err := w.cluster.PutBlock(w.Context(), then); err != nil {
		w.Fatal(err)
	}
	for _, n := range w.nodes {
		n.boot()
	}
}

// replay replays the journal, and fails unless so many blocks are left.
func (n *node) replay(left int) {
	n.w.Helper()
	in := n.Journaled()
	for _, b := range n.leases().Blocks {
		in = append(in, b.Prefix())
	}
	slices.SortFunc(in, netip.Prefix.Compare)
	got, err := n.Restate(n.w.Context(), slices.Compact(in), true)
	if err != nil || len(got) != left {
		n.w.Fatalf("%s has left %v, %v, want %d\n%s", n.id.Name, got, err, left, n.w)
	}
}

func (w *world) wantLessee(addr netip.Addr, want *node) {
	w.Helper()
	b := w.block(addr)
	if at, _ := b.LesseeOf(addr); at != want.id {
		w.Errorf("%s is leased to %q, want %s\n%s", addr, at.Name, want.id.Name, w)
	}
}

func TestAddressOfARunningPodIsLeasedAgain(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.2")
		first := a.add(w.pod("first", a), p)
		then := w.block(first.addrs[0])
		a.del(first)
		w.pass(coolDown)
		a.tidy()
		if err := a.Yield(w.Context(), a.Free()); err != nil {
			t.Fatal(err)
		}
		one := b.add(w.pod("one", b), p)
		two := b.add(w.pod("two", b), p)
		w.restoreBlock(then)

		b.replay(1) // a leases one of them, as it did then
		a.replay(0)
		b.replay(0)
		for _, s := range []sandbox{one, two} {
			w.wantLessee(s.addrs[0], b)
		}
		a.start()
		if free := a.Free(); len(free) > 0 {
			t.Errorf("a may assign %v", free)
		}
	})
}

func TestAddressOfAnIdentityIsPinnedToItAgain(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.1")
		s := a.add(w.member("web-0", a), p)
		then := w.block(s.addrs[0])
		a.del(s)

		moved := b.add(w.member("web-0", b), p)
		w.restoreBlock(then)
		b.replay(0) // a has at most retained it
		a.replay(1)
		w.wantLessee(moved.addrs[0], b)

		b.start()
		b.del(moved)
		w.change(s.addrs[0], func(b *lease.Block) error { return b.MarkReleasing(s.addrs[0], s.identity()) })
		w.change(s.addrs[0], func(b *lease.Block) error { return b.Unpin(s.addrs[0], s.identity()) })
		b.boot()
		b.replay(0)
		if pin, _ := w.pinAt(s.addrs[0]); pin.Identity != s.identity() || pin.Releasing {
			t.Errorf("a retained address has the pin %+v", pin)
		}
	})
}

// The source of a migration does not replay an address whose lease has moved, so only the target can.
func TestJournalThatWasJustRebuiltReplaysThePinsOfItsNode(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.2")
		then := w.block(a.add(w.pod("other", a), p).addrs[0])
		source := a.add(w.launch("vm", "launcher-1", a), p)
		b.add(w.launch("vm", "launcher-2", b), p)
		if err := a.Missing(w.Context(), then.Prefix()); err != nil {
			t.Fatal(err)
		}
		a.tidy()
		b.disk.Replace()
		b.boot()
		if err := b.Start(b.leases(), true, nil, time.Minute); err != nil {
			t.Fatal(err)
		}

		w.restoreBlock(then)
		a.replay(0)
		b.replay(0)
		if pin, _ := w.pinAt(source.addrs[0]); pin.Identity != source.identity() {
			t.Errorf("the address of the guest has the pin %+v", pin)
		}
	})
}

func TestRestoredPinRecordsThePodsThatHaveGotItsAddressSinceTheSnapshot(t *testing.T) {
	history(t, func(w *world) {
		a, b, c := w.node("a"), w.node("b"), w.node("c")
		p := pool("p", 0, "10.0.0.1-10.0.0.1")
		first := a.add(w.launch("vm", "launcher-1", a), p)
		then := w.block(first.addrs[0])
		a.del(first)
		source := b.add(w.launch("vm", "launcher-2", b), p)
		target := c.add(w.launch("vm", "launcher-3", c), p)
		if err := b.Missing(w.Context(), then.Prefix()); err != nil {
			t.Fatal(err)
		}
		b.tidy()
		w.restoreBlock(then)
		b.replay(0)
		c.replay(0)
		w.wantBearers(first.addrs[0], true, first, source, target)
	})
}

func TestPinThatAReplayCreatesRecordsItsPod(t *testing.T) {
	history(t, func(w *world) {
		a, p := w.node("a"), pool("p", 0, "10.0.0.1-10.0.0.2")
		then := w.block(a.add(w.pod("front", a), p).addrs[0])
		machine := a.add(w.launch("vm", "launcher-1", a), p)
		w.restoreBlock(then)
		a.replay(0)
		w.wantBearers(machine.addrs[0], false, machine)
	})
}

// The earlier pod ends after the later one has got the address, and etcd is restored
// to a state in which there is only the earlier one.
func TestAddressThatHasMovedIsNotClaimedBack(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.1")
		earlier := w.member("web-0", a)
		s := a.add(earlier, p)
		then := w.block(s.addrs[0])
		b.add(w.member("web-0", b), p)
		if err := a.Missing(w.Context(), then.Prefix()); err != nil {
			t.Fatal(err)
		}
		a.tidy()
		w.restoreBlock(then)
		b.replay(0)
		a.replay(0)
		w.wantLessee(s.addrs[0], b)
		a.wantNoRecall(earlier)
	})
}

func TestPlacementThatWasGivenUpIsNotLeasedAgain(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.2")
		then := w.block(a.add(w.pod("front", a), p).addrs[0])
		earlier := w.member("web-0", a)
		placed := a.place(earlier, p)
		a.ReleasePod(earlier.owner().PodUID)
		later := b.add(w.member("web-0", b), p)
		w.restoreBlock(then)
		a.replay(0)
		b.replay(0)
		w.wantLessee(placed, b)
		a.start()
		a.tidy()
		if pin, _ := w.pinAt(placed); pin.Identity != later.identity() {
			t.Errorf("the address of the running pod has the pin %+v", pin)
		}
	})
}

func TestAddressGoesToTheIdentityThatHadItOnlyIfItIsFree(t *testing.T) {
	for name, free := range map[string]bool{"free": true, "in-use": false} {
		t.Run(name, func(t *testing.T) {
			history(t, func(w *world) {
				a := w.node("a")
				p := pool("p", 0, "10.0.0.1-10.0.0.1")
				s := a.add(w.member("web-0", a), p)
				addr, then := s.addrs[0], w.block(s.addrs[0])
				a.del(s)
				w.change(addr, func(b *lease.Block) error { return b.MarkReleasing(addr, s.identity()) })
				w.change(addr, func(b *lease.Block) error { return b.Unpin(addr, s.identity()) })
				a.restart()
				a.tidy()
				w.pass(coolDown)
				a.tidy()
				next := a.add(w.pod("next", a), p)
				if free {
					a.del(next)
				}
				w.restoreBlock(then)
				a.replay(0)
				if pin, pinned := w.pinAt(addr); pinned != free || free && pin.Identity != s.identity() {
					t.Errorf("the address has the pin %+v, %t", pin, pinned)
				}
			})
		})
	}
}

func TestBlockDeletedByHandIsLeasedAgain(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.2")
		one, web := a.add(w.pod("one", a), p), a.add(w.member("web-0", a), p)
		if err := w.cluster.DeleteBlock(w.Context(), w.block(one.addrs[0])); err != nil {
			t.Fatal(err)
		}
		if err := a.Missing(w.Context(), lease.BlockOf(one.addrs[0])); err != nil {
			t.Fatal(err)
		}
		w.pass(2 * time.Minute)
		a.tidy()
		w.wantLessee(one.addrs[0], a)
		if _, err := b.tryAdd(w.Context(), w.pod("other", b), p); err == nil {
			t.Errorf("an address in use was assigned\n%s", w)
		}
		a.del(web)
		w.wantAddrs(b.add(w.member("web-0", b), p).addrs, web.addrs)
	})
}

func TestAddressThatAnotherNodeHadNotGivenBackIsLeasedLater(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.1")
		s := a.add(w.pod("first", a), p)
		then := w.block(s.addrs[0])
		a.del(s)
		w.pass(coolDown)
		a.tidy()
		if err := a.Yield(w.Context(), a.Free()); err != nil {
			t.Fatal(err)
		}
		s = b.add(w.pod("one", b), p)
		w.restoreBlock(then)
		b.replay(1)
		b.start()
		in := []netip.Prefix{lease.BlockOf(s.addrs[0])}
		if left, err := b.Reclaim(w.Context(), in); err != nil || len(left) != 1 {
			t.Errorf("left %v, %v while the other node has not restated its journal", left, err)
		}
		a.replay(0)
		if left, err := b.Reclaim(w.Context(), in); err != nil || len(left) != 0 {
			t.Errorf("left %v, %v", left, err)
		}
		w.wantLessee(s.addrs[0], b)
	})
}

func TestAddressInUseIsPinnedWhileAnotherNodeLeasesItInANewBlock(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		addr := a.add(w.pod("one", a), pool("p", 0, "10.0.0.1-10.0.0.1")).addrs[0]
		if err := w.cluster.DeleteBlock(w.Context(), w.block(addr)); err != nil {
			t.Fatal(err)
		}
		b.del(b.add(w.pod("other", b), pool("p", 0, "10.0.0.1-10.0.0.1")))
		if left, err := a.Reclaim(w.Context(), []netip.Prefix{lease.BlockOf(addr)}); err != nil || len(left) != 1 {
			t.Errorf("left %v, %v while the other node leases the address", left, err)
		}
		if pin, _ := w.pinAt(addr); pin.Holder().Kind != lease.HolderPod || pin.Holder().Name != "one" {
			t.Errorf("the address has the pin %+v, want that of its pod", pin)
		}
	})
}

func (w *world) pinAt(addr netip.Addr) (lease.Pin, bool) {
	b := w.block(addr)
	return b.PinAt(addr)
}
