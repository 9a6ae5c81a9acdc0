package lessee_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

var (
	adoptive4 = pool("v4", 16, "10.0.0.0-10.0.0.15")
	adoptive6 = pool("v6", 16, "fd00::-fd00::f")
)

// wantAdopted fails unless every address of the sandbox is the identity's, by the journal
// and by the blocks, and the pod still has it.
func (n *node) wantAdopted(s sandbox) {
	n.w.Helper()
	for _, addr := range s.addrs {
		b := n.w.block(addr)
		pin, _ := b.PinAt(addr)
		e, _ := n.entry(addr)
		if pin.Identity != s.identity() || pin.Releasing || e.State != lessee.Assigned || !e.Sticky || e.Pinning || e.Owner != s.owner() {
			n.w.Fatalf("%s is not adopted: %+v, pin %v\n%s", addr, e, pin, n.w)
		}
	}
}

// point writes the endpoint of an adopted pod, as the agent does.
func (n *node) point(s sandbox) {
	n.w.Helper()
	e := lease.Endpoint{Namespace: namespace, Pod: s.name, PodUID: s.uid, Node: n.id.Name, Sticky: true}
	for _, addr := range s.addrs {
		e.Addresses = append(e.Addresses, lease.EndpointAddress{Interface: ifname, Addr: addr})
	}
	if _, err := n.w.cluster.PutEndpoint(n.w.Context(), e); err != nil {
		n.w.Fatal(err)
	}
}

func (n *node) adopt(s sandbox) {
	n.w.Helper()
	if err := n.Adopt(n.w.Context(), s.uid); err != nil {
		n.w.Fatalf("adopt %s on %s: %v\n%s", s.name, n.id.Name, err, n.w)
	}
}

func TestAdoptedPodLeavesItsAddressesToTheNextPodOfTheName(t *testing.T) {
	for name, moves := range map[string]bool{"SameNode": false, "AnotherNode": true} {
		t.Run(name, func(t *testing.T) {
			history(t, func(w *world) {
				a, b := w.node("a"), w.node("b")
				s := a.add(w.pod("web-0", a), adoptive4, adoptive6)
				w.costs(func() { a.adopt(s) }, "PutBlock", "PutBlock")
				a.wantAdopted(s)
				w.costs(func() { a.adopt(s) })
				a.point(s)
				to := a
				if moves {
					to = b
				}
				w.wantAddrs(to.add(w.recreate(s, a, to), adoptive4, adoptive6).addrs, s.addrs)
			})
		})
	}
}

func TestAdoptionReplacesThePinOfThePodItself(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		s := a.add(w.pod("web-0", a), adoptive4)
		a.loseBlock(s.addrs[0], func(b *lease.Block) { b.Hold(s.addrs[0], singlePod(s.name)) })
		a.wantReaffirm(true)
		a.adopt(s)
		a.wantAdopted(s)
	})
}

// TestAdoptionSurvivesEveryFault plays one adoption again and again, each time with
// another request or write of the disk failing. After a crash, another process goes on.
func TestAdoptionSurvivesEveryFault(t *testing.T) {
	var faults []func(w *world, a *node, nth int) (calls *int)
	for _, kind := range []leasetest.Kind{leasetest.Conflict, leasetest.Refused, leasetest.Lost, leasetest.AnswerLost, leasetest.Late} {
		faults = append(faults, func(w *world, _ *node, nth int) *int {
			calls := 0
			w.fault = func(leasetest.Call) leasetest.Fault {
				if calls++; calls == nth {
					return leasetest.Fault{Kind: kind}
				}
				return leasetest.Fault{}
			}
			return &calls
		})
	}
	for _, kind := range []leasetest.DiskFault{leasetest.Unsynced, leasetest.SyncedFailed, leasetest.CrashUnsynced, leasetest.CrashSynced} {
		faults = append(faults, func(_ *world, a *node, nth int) *int {
			calls := 0
			a.diskFault = func(leasetest.DiskWrite) leasetest.DiskFault {
				if calls++; calls == nth {
					return kind
				}
				return leasetest.Synced
			}
			return &calls
		})
	}
	for i, spoil := range faults {
		for _, ends := range []bool{false, true} {
			for nth, more := 1, true; more; nth++ {
				history(t, func(w *world) {
					a := w.node("a")
					s := a.add(w.pod("web-0", a), adoptive4, adoptive6)
					calls := spoil(w, a, nth)
					adoptAgainAndAgain(w, a, s, ends)
					more = *calls >= nth
				})
				if t.Failed() {
					t.Fatalf("fault %d at call %d, and the pod ends at once: %t", i, nth, ends)
				}
			}
		}
	}
}

// adoptAgainAndAgain has a pod adopted, and its next pod started. If the pod ends at
// once, that is after the first attempt, however far that got.
func adoptAgainAndAgain(w *world, a *node, s sandbox, ends bool) {
	for {
		err := a.Adopt(w.Context(), s.uid)
		if errors.Is(err, leasetest.ErrCrashed) {
			a.disk.Crash()
			a.boot()
			a.start()
		}
		if err == nil || ends {
			break
		}
	}
	w.fault, a.diskFault = nil, nil
	if !ends {
		a.wantAdopted(s)
	}
	other := a.add(w.pod("other", a), adoptive4, adoptive6)
	next := w.recreate(s, a, a)
	if got := a.add(next, adoptive4, adoptive6).addrs; !ends {
		w.wantAddrs(got, s.addrs)
	}
	w.cluster.Land()
	w.pass(2 * time.Minute)
	a.watch(0)
	a.tidy()
	for _, addr := range other.addrs {
		b := w.block(addr)
		if pin, pinned := b.PinAt(addr); pinned {
			w.Errorf("%s of the pod other is pinned to %v\n%s", addr, pin.Identity, w)
		}
	}
}

// The pin may have landed or not: the next pod of the name goes on with it, as with an
// unfinished placement.
func TestPodThatEndsWhileItIsAdoptedLeavesItsAddress(t *testing.T) {
	for _, kind := range []leasetest.Kind{leasetest.Lost, leasetest.Late} {
		history(t, func(w *world) {
			a := w.node("a")
			s := a.add(w.pod("web-0", a), adoptive4)
			w.fault = always("PutBlock", kind)
			if err := a.Adopt(w.Context(), s.uid); err == nil {
				w.Fatal("an adoption without an answer is done")
			}
			w.fault = nil
			next := w.recreate(s, a, a)
			a.wantState(s.addrs[0], lessee.Placing)
			w.wantAddrs(a.add(next, adoptive4).addrs, s.addrs)
		})
	}
}

func TestAddressOfAPodThatEndsWhileItIsAdoptedComesBack(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		s := a.add(w.pod("web-0", a), adoptive4)
		w.fault = always("PutBlock", leasetest.Late)
		if err := a.Adopt(w.Context(), s.uid); err == nil {
			w.Fatal("an adoption without an answer is done")
		}
		w.fault = nil
		a.del(s)
		w.cluster.DeletePod(namespace, s.name)
		w.pass(2 * time.Minute)
		a.tidy()
		a.wantState(s.addrs[0], lessee.Cooling)
		if landed := w.cluster.Land(); landed > 0 {
			w.Errorf("%d lost pins have landed on an address that is given back", landed)
		}
		w.pass(coolDown)
		a.tidy()
		if !slices.Contains(a.Free(), s.addrs[0]) {
			w.Errorf("%s does not come back\n%s", s.addrs[0], w)
		}
	})
}

// Until the cluster answers, the pod goes on as it did.
func TestPodStartsAgainWhileItsAdoptionHasNoAnswer(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		web := w.pod("web-0", a)
		s := a.add(web, adoptive4, adoptive6)
		w.fault = always("", leasetest.Lost)
		var adopting sync.WaitGroup
		adopting.Go(func() { _ = a.Adopt(w.Context(), s.uid) })
		w.settle() // the requests are repeated for ten seconds
		began := time.Now()
		if aside, err := a.SetAside(w.Context(), lessee.Sandbox{Owner: s.owner(), Container: s.id}, usedByHost(s.addrs[:1]), time.Minute); aside || err != nil {
			w.Errorf("an address that may be pinned was set aside: %t, %v", aside, err)
		}
		for i := range 2 {
			a.del(s)
			s.id = fmt.Sprintf("again-%d", i)
			entries, err := a.Recall(w.Context(), web.request(s.id))
			if err != nil || len(entries) != 2 || entries[0].Addr != s.addrs[0] || entries[1].Addr != s.addrs[1] {
				w.Fatalf("the next sandbox is answered with %v, %v\n%s", entries, err, w)
			}
		}
		if waited := time.Since(began); waited > 0 {
			w.Errorf("an ADD waited for %s", waited)
		}
		adopting.Wait()
		w.fault = nil
		a.adopt(s)
		a.wantAdopted(s)
	})
}

// As after a change of pools, an identity goes on with the address that its pod uses.
func TestAdoptedPodReplacesTheAddressThatItsIdentityHad(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		before := a.add(w.member("web-0", a), adoptive4)
		a.del(before)
		s := a.add(w.pod("web-0", a), adoptive4)
		if s.addrs[0] == before.addrs[0] {
			w.Fatal("a pod without an identity got an identity's address")
		}
		a.adopt(s)
		e, err := w.cluster.Endpoint(w.Context(), namespace, "web-0")
		if err != nil {
			w.Fatal(err)
		}
		e.PodUID, e.Addresses[0].Addr = s.uid, s.addrs[0]
		if _, err := w.cluster.PutEndpoint(w.Context(), e); err != nil {
			w.Fatal(err)
		}
		a.tidy()
		a.wantState(before.addrs[0], lessee.Cooling)
		a.wantAdopted(s)
		w.wantAddrs(a.add(w.recreate(s, a, a), adoptive4).addrs, s.addrs)
	})
}

func TestAdoptionLeavesAnAddressAloneWhoseLeaseIsGone(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		s := a.add(w.pod("web-0", a), adoptive4)
		w.change(s.addrs[0], func(b *lease.Block) error { b.Fence(a.id.UID, nil); return nil })
		a.adopt(s) // its watch does not tell
		b := w.block(s.addrs[0])
		if e, _ := a.entry(s.addrs[0]); e.Sticky || e.Pinning || e.State != lessee.Assigned || len(b.Pins) > 0 {
			w.Errorf("the journal says %+v, the block has pins %v", e, b.Pins)
		}
	})
}
