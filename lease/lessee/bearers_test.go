package lessee_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func (p pod) asBearer() lease.Bearer { return lease.Bearer{Name: p.name, UID: p.uid} }

// wantBearers fails unless the pin of an address records just these pods.
func (w *world) wantBearers(addr netip.Addr, complete bool, pods ...sandbox) {
	w.Helper()
	var want []lease.Bearer
	for _, p := range pods {
		want = append(want, p.asBearer())
	}
	b := w.block(addr)
	if pin, ok := b.PinAt(addr); !ok || pin.Bearers.Complete() != complete || !slices.Equal(pin.Bearers.All(), want) {
		w.Fatalf("the bearers are %q, want %v, complete: %t\n%s", pin.Bearers, want, complete, w)
	}
}

// dropBearers writes a block as an agent of an earlier release does.
func (w *world) dropBearers(addr netip.Addr) {
	w.Helper()
	w.change(addr, func(b *lease.Block) error { b.SetBearers(addr, ""); return nil })
}

func TestPinRecordsEachPodOfAMachine(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		source := a.add(w.launch("vm", "launcher-1", a), p)
		w.wantBearers(source.addrs[0], true, source)
		target := b.add(w.launch("vm", "launcher-2", b), p)
		w.wantBearers(source.addrs[0], true, source, target)
		w.costs(func() { b.add(target.pod, p) })
	})
}

func TestPinOfAStatefulSetsPodRecordsNoBearer(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		a.del(a.add(w.member("web-0", a), p))
		w.wantBearers(b.add(w.member("web-0", b), p).addrs[0], false)
	})
}

func TestFifthPodOfAMachineWaitsUntilOneHasEnded(t *testing.T) {
	history(t, func(w *world) {
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		var four []sandbox
		for i := range 4 {
			n := w.node(fmt.Sprint("n", i))
			four = append(four, n.add(w.launch("vm", fmt.Sprint("launcher-", i), n), p))
		}
		at, last := four[0].addrs[0], w.node("last")
		fifth := w.launch("vm", "launcher-4", last)
		if s, err := last.tryAdd(w.Context(), fifth, p); err == nil || !strings.Contains(err.Error(), "4 pods have the address already") {
			t.Fatalf("the fifth pod gets %v, %v", s.addrs, err)
		}
		w.wantBearers(at, true, four...)
		if b := w.block(at); b.LeasedTo(last.id.UID) != 0 {
			t.Errorf("the node of the fifth pod has taken the lease\n%s", w)
		}
		w.cluster.DeletePod(namespace, four[1].name)
		w.wantBearers(at, true, four[0], four[2], four[3], last.add(fifth, p))
	})
}

func TestPodThatHasEndedLeavesTheBearers(t *testing.T) {
	for name, end := range map[string]func(*world, string){
		"deleted":  func(w *world, pod string) { w.cluster.DeletePod(namespace, pod) },
		"finished": func(w *world, pod string) { w.cluster.UpdatePod(namespace, pod, "a", true) },
		"replaced": func(w *world, pod string) { w.cluster.SetPod(namespace, pod, "a", false) },
	} {
		for _, next := range []string{"a", "b"} {
			t.Run(name+", next pod on "+next, func(t *testing.T) {
				history(t, func(w *world) {
					nodes := map[string]*node{"a": w.node("a"), "b": w.node("b")}
					a, n := nodes["a"], nodes[next]
					p := pool("p", 0, "10.0.0.1-10.0.0.9")
					first := a.add(w.launch("vm", "launcher-1", a), p)
					a.del(first)
					end(w, first.name)
					w.wantBearers(first.addrs[0], true, n.add(w.launch("vm", "launcher-2", n), p))
				})
			})
		}
	}
}

func TestBearerThatCannotBeLookedUpStays(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		source := a.add(w.launch("vm", "launcher-1", a), p)
		w.fault = func(c leasetest.Call) leasetest.Fault {
			if c.Object == namespace+"/"+source.name {
				return leasetest.Fault{Kind: leasetest.Lost}
			}
			return leasetest.Fault{}
		}
		if s, err := b.tryAdd(w.Context(), w.launch("vm", "launcher-2", b), p); err == nil {
			t.Errorf("the second pod gets %v", s.addrs)
		}
		w.wantBearers(source.addrs[0], true, source)
	})
}

func TestBearersThatAnEarlierReleaseHasDroppedAreNeverCompleteAgain(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		source := a.add(w.launch("vm", "launcher-1", a), p)
		at := source.addrs[0]
		w.dropBearers(at)
		target := b.add(w.launch("vm", "launcher-2", b), p)
		w.wantBearers(at, false, target)
		if block := w.block(at); block.Pins[0].Bearers != lease.Bearers("? launcher-2/"+target.uid) {
			t.Errorf("the stored list is %q", block.Pins[0].Bearers)
		}
		b.del(target)
		w.cluster.DeletePod(namespace, target.name)
		w.wantBearers(at, false, b.add(w.launch("vm", "launcher-3", b), p))
	})
}

func TestSourceOfAFailedMigrationTakesItsAddressBack(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		source := a.add(w.launch("vm", "launcher-1", a), p)
		target := b.add(w.launch("vm", "launcher-2", b), p)
		b.del(target)
		w.cluster.DeletePod(namespace, target.name)
		a.watch(0)
		at := source.addrs[0]
		e, _ := a.entry(at)
		if err := a.TakeBack(w.Context(), &e); err != nil {
			t.Fatal(err)
		}
		w.wantLeasedTo(at, "a")
		a.wantState(at, lessee.Assigned)
	})
}

func TestPodWhoseLeaseHasMovedGetsItsAddressAgainWithoutAnEndpoint(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		source := a.add(w.launch("vm", "launcher-1", a), p)
		b.add(w.launch("vm", "launcher-2", b), p)
		a.watch(0)
		a.Forget(source.uid)
		w.deleteEndpoint("vm")
		if again := a.add(source.pod, p); !slices.Equal(again.addrs, source.addrs) {
			t.Errorf("the pod has %v, and its next ADD gets %v", source.addrs, again.addrs)
		}
		if e, err := w.cluster.Endpoint(w.Context(), namespace, "vm"); !e.Has(source.addrs[0]) {
			t.Errorf("the pod is answered, and its endpoint is %+v, %v", e, err)
		}
	})
}

func TestLesseeLeavesThePinOfAMachineThatAnotherPodStillUses(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		lan, storage := pool("lan", 0, "10.0.0.1-10.0.0.9"), pool("storage", 0, "10.1.0.1-10.1.0.9")
		source := a.add(w.launch("vm", "launcher-1", a), lan)
		target := b.add(w.launch("vm", "launcher-2", b), lan)
		b.del(target)
		w.cluster.DeletePod(namespace, target.name)
		third := w.launch("vm", "launcher-3", b)
		r := third.request("sandbox-3", storage)
		r.Judge = func(c *lease.Candidate) { c.Match = lease.NoMatch }
		if _, err := b.Acquire(w.Context(), r); err != nil {
			t.Fatal(err)
		}
		ep, err := w.cluster.Endpoint(w.Context(), namespace, "vm")
		if err != nil {
			t.Fatal(err)
		}
		ep.Addresses = slices.DeleteFunc(ep.Addresses, func(listed lease.EndpointAddress) bool { return listed.Addr == source.addrs[0] })
		if _, err := w.cluster.PutEndpoint(w.Context(), ep); err != nil {
			t.Fatal(err)
		}
		w.pass(2 * time.Minute)
		b.tidy()
		w.wantBearers(source.addrs[0], true, source, target)

		w.deleteEndpoint("vm")
		w.pass(2 * time.Minute)
		b.tidy()
		w.wantBearers(source.addrs[0], true, source, target)
	})
}

// The chart's policies refuse the update otherwise, and the pod would stay unrecorded.
func TestSourceOfAMigrationRemovesNoBearerWhenItRecordsItsPodAgain(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		source := a.add(w.launch("vm", "launcher-1", a), p)
		at := source.addrs[0]
		w.dropBearers(at)
		target := b.add(w.launch("vm", "launcher-2", b), p)
		w.cluster.DeletePod(namespace, target.name)
		a.watch(0)
		a.wantReaffirm(true)
		w.wantBearers(at, false, target, source)
	})
}

// The collector keeps a pin without bearers for as long as the machine has any pod.
func TestInterruptedWithdrawalLeavesAPinThatRecordsItsOnlyPod(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 16, "10.0.0.0-10.0.0.15")
		a.add(w.pod("warm", a), p)
		launcher := w.launch("vm", "launcher-1", a)
		a.giveUp(launcher, p, "PutBlock", leasetest.Lost)
		w.pass(2 * time.Minute)
		placed := a.OfPod(launcher.uid)[0].Addr
		updates := 0
		w.fault = func(c leasetest.Call) (f leasetest.Fault) {
			if c.Method == "PutBlock" {
				updates++
			}
			if updates > 1 {
				f.Kind = leasetest.Lost
			}
			return f
		}
		if err := a.Tidy(w.Context()); err == nil {
			w.Fatal("the withdrawal was not interrupted")
		}
		w.fault = nil
		w.wantBearers(placed, true, sandbox{pod: launcher})
	})
}
