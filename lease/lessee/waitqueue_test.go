package lessee_test

import (
	"fmt"
	"net/netip"
	"sync"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// isClosed reports whether the channel is closed.
func isClosed(freed <-chan struct{}) bool {
	select {
	case <-freed:
		return true
	default:
		return false
	}
}

// queue has pods find a pool used out and wait for it, one after the other.
func (n *node) queue(p lessee.Pool, names ...string) (pods []pod, leave []func()) {
	n.w.Helper()
	for _, name := range names {
		web := n.w.pod(name, n)
		_, err := n.tryAdd(n.w.Context(), web, p)
		wantExhausted(n.w, err, p.Name)
		pods, leave = append(pods, web), append(leave, n.Await(web.owner(), []string{p.Name}))
	}
	return pods, leave
}

func TestWaitingPodsAreServedInOrder(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.2")
		holders := []sandbox{a.add(w.pod("holder-0", a), p), a.add(w.pod("holder-1", a), p)}
		waiting, leave := a.queue(p, "first", "second")
		for i, s := range holders {
			a.del(s)
			w.pass(coolDown)
			for _, later := range append(waiting[i+1:], w.pod(fmt.Sprintf("newcomer-%d", i), a)) {
				if s, err := a.tryAdd(w.Context(), later, p); err == nil {
					w.Fatalf("%s got %v before its turn", later.name, s.addrs)
				}
			}
			w.wantAddrs(a.add(waiting[i], p).addrs, s.addrs)
			leave[i]()
		}
	})
}

func TestPodThatGivesUpLeavesTheQueue(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.1")
		s := a.add(w.pod("holder", a), p)
		waiting, leave := a.queue(p, "first", "second")
		a.del(s)
		w.pass(coolDown)
		a.tidy()
		freed := a.Freed()
		leave[0]()
		if !isClosed(freed) {
			t.Error("the next is not told")
		}
		w.wantAddrs(a.add(waiting[1], p).addrs, s.addrs)
	})
}

func TestQueueForOnePoolDelaysNoOtherPool(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p, q := pool("p", 0, "10.0.0.1-10.0.0.1"), pool("q", 0, "10.0.1.1-10.0.1.1")
		a.add(w.pod("holder", a), p)
		s := a.add(w.pod("other", a), q)
		a.del(s)
		w.pass(coolDown)
		a.queue(p, "first", "second")
		w.wantAddrs(a.add(w.pod("third", a), q).addrs, s.addrs)
	})
}

// Waiting pods pause between two attempts, and do not claim meanwhile.
func TestClaimTakesAnAddressForEachWaitingPod(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		useUp(w, b, a)
		waiting, leave := a.queue(thousand(0), "first", "second", "third")
		w.pass(roomPause)
		free := []netip.Addr{addr("10.0.2.72"), addr("10.0.2.73"), addr("10.0.2.74")}
		vacate(w, b, free...)
		freed := a.Freed()
		w.costs(func() { w.wantAddrs(a.add(waiting[0], thousand(0)).addrs, free[:1]) }, "Roomy", "Block", "PutBlock")
		if !isClosed(freed) {
			t.Error("the others are not told")
		}
		w.costs(func() {
			leave[0]()
			w.wantAddrs(a.add(waiting[1], thousand(0)).addrs, free[1:2])
			leave[1]()
			w.wantAddrs(a.add(waiting[2], thousand(0)).addrs, free[2:])
		})
	})
}

func TestWaitingPodsAreWokenByACooledAddress(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.1")
		s := a.add(w.pod("web", a), p)
		freed := a.Freed()
		a.del(s)
		a.tidy()
		if isClosed(freed) {
			t.Error("told before it has cooled down")
		}
		w.pass(coolDown)
		a.tidy()
		if !isClosed(freed) {
			t.Error("not told")
		}
	})
}

func TestWaitingPodsAreWokenByAnAddressThatAnotherNodeYields(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.2")
		a.add(w.pod("one", a), p)
		s := b.add(w.pod("two", b), p)
		waiting, _ := a.queue(p, "three")
		freed := a.Freed()
		if err := b.give(s); err != nil {
			t.Fatal(err)
		}
		if isClosed(freed) {
			t.Error("told by nobody")
		}
		a.watch(0)
		if !isClosed(freed) {
			t.Error("not told")
		}
		w.wantAddrs(a.add(waiting[0], p).addrs, s.addrs)
	})
}

// No pod waits for the reads of sixty blocks while there is a free address.
func TestSearchEndsWhenAnAddressHasComeFree(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		s := a.add(w.pod("holder", a), pool("one", 0, "10.0.2.77-10.0.2.77"))
		for i := range 64 {
			first := addr("10.0.0.0").As4()
			first[2], first[3] = byte(i/16), byte(i%16*16)
			from := netip.AddrFrom4(first)
			w.change(from, func(block *lease.Block) error { block.Claim(b.id, 0xffff); return nil })
		}
		a.del(s)
		reads := 0
		w.fault = func(c leasetest.Call) leasetest.Fault {
			if c.Method == "Block" {
				if reads++; reads == 3 {
					w.pass(coolDown)
					a.tidy()
				}
			}
			return leasetest.Fault{}
		}
		w.wantAddrs(a.add(w.pod("web", a), thousand(0)).addrs, s.addrs)
		if reads != 3 {
			t.Errorf("%d blocks were read, of which the third took until the address was free", reads)
		}
	})
}

func TestPodThatSharesASlowClaimTakesAnAddressThatComesFree(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		s := a.add(w.pod("holder", a), pool("one", 0, "10.0.2.77-10.0.2.77"))
		a.del(s)
		read := holdReads(w)
		var calls sync.WaitGroup
		calls.Go(func() { a.add(w.pod("claims", a), thousand(0)) })
		w.settle()
		got := make(chan []netip.Addr, 1)
		calls.Go(func() { got <- a.add(w.pod("shares", a), thousand(0)).addrs })
		w.settle()
		w.pass(coolDown)
		a.tidy()
		w.settle()
		served := len(got) == 1
		close(read)
		calls.Wait()
		if !served {
			w.Fatal("the pod has waited for the claim, beside a free address")
		}
		w.wantAddrs(<-got, s.addrs)
		if free := a.Free(); len(free) > 0 {
			w.Errorf("%v were claimed for a pod that has left the claim", free)
		}
	})
}
