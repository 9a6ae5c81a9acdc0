package lessee_test

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

const quarantine = 10 * time.Minute

const hostMAC = "02:00:00:00:00:01"

func usedByHost(addrs []netip.Addr) map[netip.Addr]string {
	usedBy := map[netip.Addr]string{}
	for _, addr := range addrs {
		usedBy[addr] = hostMAC
	}
	return usedBy
}

// setAside reports addresses of a sandbox as used by an external host.
func (n *node) setAside(s sandbox, addrs ...netip.Addr) bool {
	n.w.Helper()
	aside, err := n.SetAside(n.w.Context(), lessee.Sandbox{Owner: s.owner(), Container: s.id}, usedByHost(addrs), quarantine)
	if err != nil {
		n.w.Fatalf("SetAside of %v by %s: %v\n%s", addrs, s.id, err, n.w)
	}
	return aside
}

func TestAddressSetAsideIsUsedByNobodyBeforeItsRestIsOver(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.1")
		s := a.add(w.pod("web", a), p)
		if !a.setAside(s, s.addrs...) {
			w.Fatal("a stateless pod's address was not set aside")
		}
		w.pass(quarantine - time.Millisecond)
		a.tidy()
		for _, pod := range []pod{s.pod, w.pod("other", a), w.member("web-0", a)} {
			_, err := a.tryAdd(w.Context(), pod, p)
			wantExhausted(w, err, "p")
		}
		w.pass(time.Millisecond)
		a.tidy()
		w.wantAddrs(a.add(w.pod("next", a), p).addrs, s.addrs)
	})
}

func TestOnlyTheRestOfAnAddressSetAsideIsEndedByHand(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.2")
		s, used := a.add(w.pod("web", a), p), a.add(w.pod("other", a), p)
		a.setAside(s, s.addrs...)
		for addr, want := range map[netip.Addr]bool{used.addrs[0]: false, s.addrs[0]: true} {
			if ended, err := a.EndConflict(addr); ended != want || err != nil {
				w.Errorf("%s: ended %v, %v, want %v", addr, ended, err, want)
			}
		}
		w.wantAddrs(a.add(w.pod("next", a), p).addrs, s.addrs)
		a.wantState(used.addrs[0], lessee.Assigned)
	})
}

func TestAddressSetAsideStaysWithItsNode(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.1")
		s := a.add(w.pod("web", a), p)
		a.setAside(s, s.addrs...)
		if err := a.Yield(w.Context(), s.addrs); err != nil {
			w.Fatal(err)
		}
		w.pass(coolDown)
		a.tidy()
		a.wantState(s.addrs[0], lessee.Cooling)
		_, err := b.tryAdd(w.Context(), w.pod("elsewhere", b), p)
		wantExhausted(w, err, "p")
	})
}

func TestAddressSetAsideSurvivesRestart(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.1")
		s := a.add(w.pod("web", a), p)
		a.setAside(s, s.addrs...)
		a.restart()
		w.pass(coolDown)
		a.tidy()
		_, err := a.tryAdd(w.Context(), s.pod, p)
		wantExhausted(w, err, "p")
	})
}

func TestPodOfAnAddressSetAsideGetsAnother(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p, q := pool("p", 0, "10.0.0.1-10.0.0.2"), pool("q", 0, "fd00::1-fd00::9")
		s := a.add(w.pod("web", a), p, q)
		a.setAside(s, s.addrs[0])
		if again, err := a.Recall(w.Context(), s.request(s.id)); len(again) != 0 || err != nil {
			w.Errorf("half of the pod's addresses was answered: %v, %v", again, err)
		}
		next := a.add(s.pod, p, q)
		w.wantAddrs(next.addrs, []netip.Addr{addr("10.0.0.2"), s.addrs[1]})
	})
}

func TestBothAddressesOfAPodMayBeSetAside(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p, q := pool("p", 0, "10.0.0.1-10.0.0.2"), pool("q", 0, "fd00::1-fd00::2")
		s := a.add(w.pod("web", a), p, q)
		a.setAside(s, s.addrs...)
		w.wantAddrs(a.add(s.pod, p, q).addrs, []netip.Addr{addr("10.0.0.2"), addr("fd00::2")})
	})
}

// The answer to the first call may have been lost.
func TestAddressIsSetAsideTwiceAsOnce(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		s := a.add(w.pod("web", a), pool("p", 0, "10.0.0.1-10.0.0.2"))
		a.setAside(s, s.addrs...)
		before := a.Entries()
		w.pass(time.Second)
		if !a.setAside(s, s.addrs...) {
			w.Error("the second time it was not set aside")
		}
		if diff := cmp.Diff(before, a.Entries(), cmp.Comparer(sameAddr)); diff != "" {
			w.Errorf("the second time changed the journal (-before +after):\n%s", diff)
		}
	})
}

func sameAddr(x, y netip.Addr) bool { return x == y }

// failSandbox is the DEL of a sandbox whose pod has not started.
func (n *node) failSandbox(s sandbox) {
	n.Release(lessee.Sandbox{Owner: s.owner(), Container: s.id, Rest: time.Minute})
}

func TestIdentityGetsAnotherAddressForOneThatItHasNeverRunWith(t *testing.T) {
	for name, between := range map[string]func(*node){
		"at once": func(*node) {}, "after Tidy": (*node).tidy, "after a restart": (*node).restart,
	} {
		t.Run(name, func(t *testing.T) {
			history(t, func(w *world) {
				a, b := w.node("a"), w.node("b")
				p, q := pool("p", 0, "10.0.0.1-10.0.0.2"), pool("q", 0, "fd00::1-fd00::2")
				failed := a.add(w.member("web-0", a), p, q)
				a.failSandbox(failed)
				s := a.add(failed.pod, p, q)
				if !a.setAside(s, s.addrs[0]) {
					w.Fatal("the address was not set aside")
				}
				between(a)
				a.failSandbox(s)
				next := a.add(s.pod, p, q)
				w.wantAddrs(next.addrs, []netip.Addr{addr("10.0.0.2"), s.addrs[1]})
				w.pass(quarantine - time.Second)
				a.tidy()
				block := w.block(s.addrs[0])
				if pin, _ := block.PinAt(s.addrs[0]); pin.Holder().MAC != hostMAC {
					w.Errorf("the pin of the first address is %+v, want one for the host", pin)
				}
				a.del(next)
				w.wantAddrs(b.add(w.member("web-0", b), p, q).addrs, next.addrs)
			})
		})
	}
}

// The collector clears the mark of a pin whose identity is still wanted, because an earlier collector may have left it.
func TestIdentityGetsAnotherAddressThoughTheCollectorClearsTheMark(t *testing.T) {
	history(t, func(w *world) {
		a, p := w.node("a"), pool("p", 0, "10.0.0.1-10.0.0.2")
		s := a.add(w.member("web-0", a), p)
		if !a.setAside(s, s.addrs[0]) {
			w.Fatal("the address was not set aside")
		}
		isCleared := false
		w.fault = func(leasetest.Call) leasetest.Fault {
			fault := w.fault
			w.fault = nil
			if pin, _ := w.pinAt(s.addrs[0]); pin.Releasing {
				w.change(pin.Addr, func(b *lease.Block) error { return b.Unmark(pin.Addr, pin.Identity) })
				isCleared, fault = true, nil
			}
			w.fault = fault
			return leasetest.Fault{}
		}
		w.wantAddrs(a.add(s.pod, p).addrs, []netip.Addr{addr("10.0.0.2")})
		if !isCleared {
			w.Error("the pin was never marked")
		}
	})
}

func TestAddressThatAPodNeedsIsNotSetAside(t *testing.T) {
	p := pool("p", 0, "10.0.0.1-10.0.0.2")
	named := func(n *node, of pod) sandbox {
		r := of.request("named", p)
		r.Chosen = []netip.Addr{addr("10.0.0.2")}
		if _, err := n.Acquire(n.w.Context(), r); err != nil {
			n.w.Fatal(err)
		}
		return sandbox{pod: of, id: r.Container, addrs: r.Chosen}
	}
	for name, start := range map[string]func(w *world, a *node) sandbox{
		"it has run with it": func(w *world, a *node) sandbox {
			s := a.add(w.member("web-0", a), p)
			a.del(s)
			return a.add(s.pod, p)
		},
		"its predecessor had it": func(w *world, a *node) sandbox {
			a.failSandbox(a.add(w.member("web-0", a), p))
			return a.add(w.member("web-0", a), p)
		},
		"its predecessor had it on another node": func(w *world, a *node) sandbox {
			b := w.node("b")
			b.add(w.member("web-0", b), p)
			return a.add(w.member("web-0", a), p)
		},
		"an identity names it": func(w *world, a *node) sandbox { return named(a, w.member("web-0", a)) },
		"a stateless pod names it, in its second sandbox": func(w *world, a *node) sandbox {
			s := named(a, w.pod("web", a))
			a.del(s)
			return named(a, s.pod)
		},
	} {
		t.Run(name, func(t *testing.T) {
			history(t, func(w *world) {
				a := w.node("a")
				s := start(w, a)
				if a.setAside(s, s.addrs...) {
					w.Error("the address was set aside")
				}
				a.wantState(s.addrs[0], lessee.Assigned)
			})
		})
	}
}

func TestAddressesInQuarantineAreRetriedInTurn(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p, web := pool("p", 0, "10.0.0.1-10.0.0.2"), w.pod("web", a)
		for i, want := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.1", "10.0.0.2"} {
			if i >= 2 && (a.RetryConflict(w.Context(), netip.Addr.Is6) || !a.RetryConflict(w.Context(), p.Ranges.Contains)) {
				w.Fatalf("the wrong quarantine has ended, or none\n%s", w)
			}
			s := a.add(web, p)
			w.wantAddrs(s.addrs, []netip.Addr{addr(want)})
			a.setAside(s, s.addrs...)
			a.tidy()
			w.pass(time.Second)
		}
	})
}

// The host that answers may be the pod itself, in a sandbox that its runtime has lost.
func TestAddressThatAnotherSandboxAskedForIsNotSetAside(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.2")
		first := a.add(w.pod("web", a), p)
		second := a.add(first.pod, p)
		for _, s := range []sandbox{first, second} {
			if a.setAside(s, s.addrs...) {
				w.Errorf("%s set an address of another sandbox aside", s.id)
			}
		}
		a.wantState(first.addrs[0], lessee.Assigned)
		a.del(first)
		if !a.setAside(second, second.addrs...) {
			w.Error("the sandbox that is left could not set its address aside")
		}
	})
}

func TestOnlyTheSandboxThatHoldsAnAddressSetsItAside(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p, q := pool("p", 0, "10.0.0.1-10.0.0.9"), pool("q", 0, "fd00::1-fd00::9")
		s, other, gone := a.add(w.pod("web", a), p, q), a.add(w.pod("other", a), p, q), a.add(w.pod("gone", a), p)
		member := a.add(w.member("web-0", a), p)
		a.del(gone)
		before := a.Entries()
		for _, c := range []struct {
			what, container, ifname string
			addrs                   []netip.Addr
		}{
			{"no addresses", s.id, ifname, nil},
			{"no sandbox", "", ifname, s.addrs},
			{"an unknown sandbox", "nobody", ifname, s.addrs},
			{"the sandbox of a lost journal", lessee.UnknownSandbox, ifname, s.addrs},
			{"another interface", s.id, "net1", s.addrs},
			{"another pod's address", s.id, ifname, other.addrs},
			{"its own and another pod's", s.id, ifname, []netip.Addr{s.addrs[0], other.addrs[1]}},
			{"its own and a StatefulSet pod's", s.id, ifname, []netip.Addr{s.addrs[0], member.addrs[0]}},
			{"its own and a free address", s.id, ifname, []netip.Addr{s.addrs[0], addr("10.0.0.8")}},
			{"a free address", s.id, ifname, []netip.Addr{addr("10.0.0.8")}},
			{"an address of no lease", s.id, ifname, []netip.Addr{addr("192.0.2.1")}},
			{"no address at all", s.id, ifname, []netip.Addr{{}}},
			{"what was given back", gone.id, ifname, gone.addrs},
		} {
			_, err := a.SetAside(w.Context(), lessee.Sandbox{Owner: lessee.Owner{Interface: c.ifname}, Container: c.container}, usedByHost(c.addrs), quarantine)
			if diff := cmp.Diff(before, a.Entries(), cmp.Comparer(sameAddr)); diff != "" || err == nil {
				w.Errorf("%s: %v, and the journal (-before +after):\n%s", c.what, err, diff)
			}
			w.wantErr(err, lessee.ErrNotHeld)
		}
	})
}

// An ADD that is under way for the sandbox may be about to give it the
// address again.
func TestAddressIsNotSetAsideUnderAnAdd(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p, q := pool("p", 0, "10.0.0.1-10.0.0.1"), pool("q", 0, "fd00::1-fd00::1")
		s := a.add(w.pod("web", a), p)
		held := make(chan struct{})
		w.fault = func(c leasetest.Call) leasetest.Fault {
			<-held
			return leasetest.Fault{}
		}
		added := make(chan sandbox)
		go func() {
			again := sandbox{pod: s.pod, id: s.id}
			entries, err := a.Acquire(w.Context(), s.request(s.id, p, q))
			if err != nil {
				w.Error(err)
			}
			for _, e := range entries {
				again.addrs = append(again.addrs, e.Addr)
			}
			added <- again
		}()
		w.settle()
		hurried, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		if _, err := a.SetAside(hurried, lessee.Sandbox{Owner: s.owner(), Container: s.id}, usedByHost(s.addrs), quarantine); err == nil {
			w.Error("the address was set aside while an ADD was about to answer with it")
		}
		close(held)
		again := <-added
		w.wantAddrs(again.addrs, []netip.Addr{s.addrs[0], addr("fd00::1")})
		a.wantState(s.addrs[0], lessee.Assigned)
	})
}

// Pods of other nodes wait for the pool too, and their agents see only the blocks.
func TestBlockNamesTheMachineThatUsesAnAddressWhileItRests(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.1")
		s := a.add(w.pod("web", a), p)
		const mac = "02:00:00:00:00:07"
		aside, err := a.SetAside(w.Context(), lessee.Sandbox{Owner: s.owner(), Container: s.id},
			map[netip.Addr]string{s.addrs[0]: mac}, 10*time.Minute)
		if err != nil || !aside {
			w.Fatalf("set aside: %t, %v", aside, err)
		}
		until := time.Now().Add(10 * time.Minute)
		a.tidy()
		a.restart()
		a.tidy()
		block := w.block(s.addrs[0])
		pin, _ := block.PinAt(s.addrs[0])
		if f := pin.Identity.Holder(); f.MAC != mac || f.Interface != ifname || !f.Until.Equal(until.Truncate(time.Second)) {
			w.Errorf("the pin says %+v, want %s until %s", pin, mac, until)
		}
		if taken := a.wantTaken(w.pod("chooses", a), "c", p, "10.0.0.1"); !strings.Contains(taken.Error(), mac) {
			w.Errorf("the error is %v", taken)
		}
		w.pass(11 * time.Minute)
		a.tidy()
		if got := a.add(w.pod("next", a), p); got.addrs[0] != s.addrs[0] {
			w.Errorf("got %v after the rest", got.addrs)
		}
	})
}

func TestEndOfANodeEndsWhatItSaidOfMachines(t *testing.T) {
	b, err := lease.NewBlock(lease.BlockOf(addr("10.0.0.1")))
	if err != nil {
		t.Fatal(err)
	}
	b.Claim(lease.Node{Name: "a", UID: "a"}, 1<<1|1<<2)
	b.Hold(addr("10.0.0.1"), lease.Identity{Namespace: "2026-01-02T03:04:05Z", Pod: "02:00:00:00:00:07", Interface: ifname, Kind: lease.KindForeign})
	b.Hold(addr("10.0.0.2"), singlePod("old"))
	b.Fence("a", nil)
	if len(b.Pins) != 1 || b.Pins[0].Identity != singlePod("old") {
		t.Errorf("the pins are %v", b.Pins)
	}
}
