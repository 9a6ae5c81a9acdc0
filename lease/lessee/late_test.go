package lessee_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// overtaken plays a StatefulSet's pod that came back to the node a, where its
// addresses were confirmed by reads alone, while a take-over of the first of them
// to b is under way, for a pod before it. The take-over lands then.
func overtaken(w *world, a, b *node, pools ...lessee.Pool) sandbox {
	w.Helper()
	early := w.recreate(a.add(w.member("web-0", a), pools...), a, b)
	w.fault = always("PutBlock", leasetest.Late)
	if got, err := b.tryAdd(w.Context(), early, pools...); err == nil {
		w.Fatalf("got %v, though no update was answered", got.addrs)
	}
	w.fault = nil
	s := a.add(w.member("web-0", a), pools...)
	b.tidy() // which finds that it leases nothing of it
	if w.cluster.Land() != 1 {
		w.Fatalf("the take-over did not land\n%s", w)
	}
	a.watch(0)
	return s
}

// deleteEndpoint deletes a pod's endpoint, as an administrator may do by hand.
func (w *world) deleteEndpoint(pod string) {
	w.Helper()
	ep, err := w.cluster.Endpoint(w.Context(), namespace, pod)
	if err == nil {
		err = w.cluster.DeleteEndpoint(w.Context(), ep)
	}
	if err != nil {
		w.Fatal(err)
	}
}

func TestPodThatLostTheLeaseOfOneFamilyIsAnsweredWithBoth(t *testing.T) {
	for name, end := range map[string]func(a *node, s sandbox){
		"WhileItRuns":                  func(*node, sandbox) {},
		"WhenTheJournalHasForgottenIt": func(a *node, s sandbox) { a.del(s); a.tidy() },
	} {
		t.Run(name, func(t *testing.T) {
			history(t, func(w *world) {
				a, b := w.node("a"), w.node("b")
				v4, v6 := pool("v4", 0, "10.0.0.1-10.0.0.4"), pool("v6", 0, "fd00::1-fd00::4")
				s := overtaken(w, a, b, v4, v6)
				end(a, s)
				a.wantNoRecall(s.pod)
				w.wantAddrs(a.add(s.pod, v4, v6).addrs, s.addrs)
			})
		})
	}
}

// The ADD of a sandbox that is no more takes the address back, and its DEL
// follows.
func TestSandboxThatLivesKeepsTheAddressThatAnotherTookBack(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.4")
		lives := overtaken(w, a, b, p)
		late := a.add(lives.pod, p)
		w.wantAddrs(late.addrs, lives.addrs)
		a.del(late)
		if !a.Has(lessee.Sandbox{Owner: lives.owner(), Container: lives.id}, lives.addrs[0]) {
			w.Errorf("the sandbox that lives lost its address\n%s", w)
		}
	})
}

// The update that pins an address is under way when the placement is given up.
func TestPinOfAPlacementGivenUpLandsOnNobody(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 16, "10.0.0.0-10.0.0.15")
		a.add(w.pod("warm", a), p)
		web := w.member("web-0", a)
		a.giveUp(web, p, "PutBlock", leasetest.Late)
		w.pass(2 * time.Minute)
		a.tidy()
		if landed := w.cluster.Land(); landed != 0 {
			w.Errorf("an address is pinned that anybody may get\n%s", w)
		}
	})
}

// Every address of the family is reserved by now, and it has one of them.
func TestPodKeepsItsAddressOfAPoolWithoutAny(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		v6 := pool("v6", 0, "fd00::1-fd00::4")
		s := a.add(w.member("web-0", a), pool("v4", 0, "10.0.0.1-10.0.0.4"), v6)
		w.wantAddrs(a.add(w.recreate(s, a, a), pool("v4", 0), v6).addrs, s.addrs)
	})
}

// A start that did not finish got other addresses in use than the next one.
func TestInterfaceOfALostJournalKeepsTheLatestKnownAddress(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 2, "10.0.0.1-10.0.0.4")
		web := w.pod("web", a)
		a.add(web, p)
		a.disk.Replace()
		for _, reported := range []string{"10.0.0.1", "10.0.0.2"} {
			a.boot()
			inUse := lessee.Entry{Addr: addr(reported), Phase: lessee.PhaseSandboxUnknown, State: lessee.Assigned, Owner: web.owner(), Container: lessee.UnknownSandbox, Detail: json.RawMessage("{}"), Namespace: namespace, Pod: web.name}
			if err := a.Start(a.leases(), true, []lessee.Entry{inUse}, time.Minute); err != nil {
				w.Fatal(err)
			}
		}
		a.wantState(addr("10.0.0.1"), lessee.Assigned)
		for _, e := range a.Entries() {
			if known := e.Detail != nil; known != (e.Addr == addr("10.0.0.2")) {
				w.Errorf("%s can be answered with: %t", e.Addr, known)
			}
		}
	})
}

// Endpoint and journal were lost, and the pool is gone: no pod can be answered
// with the address, and it would keep its own identity waiting.
func TestRetainedAddressOfAnUnknownPoolComesBack(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.1")
		web := w.member("web-0", a)
		had := a.add(web, p)
		w.deleteEndpoint(web.name)
		a.disk.Replace()
		a.boot()
		inUse := lessee.Entry{Addr: had.addrs[0], Phase: lessee.PhaseSandboxUnknown, State: lessee.Assigned, Owner: web.owner(), Container: lessee.UnknownSandbox, Sticky: true, Namespace: namespace, Pod: web.name}
		if err := a.Start(a.leases(), true, []lessee.Entry{inUse}, time.Minute); err != nil {
			w.Fatal(err)
		}
		a.Trust(time.Now().Add(time.Hour))
		a.ReleasePod(web.uid)
		w.pass(2 * time.Minute)
		a.tidy()
		w.pass(coolDown)
		a.tidy()
		a.add(w.member("web-0", a), p)
	})
}

// The pod stops asking for one of its families, and keeps the node.
func TestFamilyThatAPodAsksForNoMoreComesBack(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		v4, v6 := pool("v4", 0, "10.0.0.1-10.0.0.4"), pool("v6", 0, "fd00::1-fd00::1")
		s := a.add(w.member("web-0", a), v4, v6)
		now := a.add(w.recreate(s, a, a), v4)
		w.wantAddrs(now.addrs, s.addrs[:1])
		ep, err := w.cluster.Endpoint(w.Context(), namespace, now.name)
		if err == nil { // as the agent writes it
			ep.Addresses = ep.Addresses[:1]
			_, err = w.cluster.PutEndpoint(w.Context(), ep)
		}
		if err != nil {
			w.Fatal(err)
		}
		a.tidy()
		w.pass(coolDown)
		a.tidy()
		a.add(w.pod("other", a), v6)
	})
}

// A DEL comes while the next sandbox of its pod waits for more addresses.
func TestDelThatMeetsTheNextAddOfItsPodCounts(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		v4, v6 := pool("v4", 0, "10.0.0.1-10.0.0.1"), pool("v6", 0, "fd00::1-fd00::1")
		web := w.pod("web", a)
		first := a.add(web, v4)
		read, second := holdReads(w), make(chan sandbox)
		go func() { second <- a.add(web, v4, v6) }()
		w.settle()
		a.del(first)
		close(read)
		a.del(<-second)
		a.wantState(first.addrs[0], lessee.Cooling)
	})
}

// The pod keeps the address also if its endpoint is deleted by hand then.
func TestPinOfAPodElsewhereIsNotWithdrawn(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		s := overtaken(w, a, b, pool("p", 0, "10.0.0.1-10.0.0.4"))
		w.deleteEndpoint(s.name)
		for range 2 {
			b.watch(0)
			b.tidy()
			w.pass(time.Minute)
		}
		block := w.block(s.addrs[0])
		if pin, ok := block.PinAt(s.addrs[0]); !ok || pin.Releasing {
			w.Errorf("the pin of an address in use is %v\n%s", pin, w)
		}
	})
}

// Prepare uses the pools that are known at that time: the network's configuration comes
// with the ADD.
func TestRecallReturnsNoPreparedAddress(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		v4, v6 := pool("v4", 0, "10.0.0.1-10.0.0.4"), pool("v6", 0, "fd00::1-fd00::4")
		s := a.add(w.member("web-0", a), v4, v6)
		next := w.recreate(s, a, a)
		a.prepare(next, v4)
		a.wantNoRecall(next)
		w.wantAddrs(a.add(next, v4, v6).addrs, s.addrs)
	})
}

// The pool has no other address, and its endpoint was never written.
func TestUnfinishedPlacementServesItsPodElsewhere(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.1")
		web := w.member("web-0", a)
		a.giveUp(web, p, "PutEndpoint", leasetest.Refused)
		next := w.member("web-0", b)
		for range 3 {
			w.pass(2 * time.Minute)
			a.tidy()
		}
		if err := a.Yield(w.Context(), a.Free()); err != nil {
			w.Fatal(err)
		}
		b.add(next, p)
	})
}

func TestFamilyThatWasPreparedAndNotAskedForStaysTheIdentitys(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		v4, v6 := pool("v4", 0, "10.0.0.1-10.0.0.4"), pool("v6", 0, "fd00::1-fd00::4")
		s := a.add(w.member("web-0", a), v4, v6)
		next := w.recreate(s, a, a)
		a.prepare(next, v4, v6)
		w.wantAddrs(a.add(next, v4).addrs, s.addrs[:1])
		a.wantState(s.addrs[1], lessee.Retained)
		if got, err := a.Recall(w.Context(), next.request("again")); err != nil || len(got) != 1 {
			w.Errorf("recalled %v, %v", got, err)
		}
	})
}
