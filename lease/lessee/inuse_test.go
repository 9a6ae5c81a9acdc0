package lessee_test

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// hold pins an address to a pod that has it from elsewhere.
func (w *world) hold(addr string, id lease.Identity) {
	w.Helper()
	a := netip.MustParseAddr(addr)
	w.change(a, func(b *lease.Block) error {
		if !b.Hold(a, id) {
			w.Errorf("%s is pinned already: %v", addr, b.Pins)
		}
		return nil
	})
}

func singlePod(name string) lease.Identity {
	return lease.Identity{Namespace: namespace, Pod: name, Interface: ifname, Kind: lease.KindPod}
}

func TestAddressThatAPodHadBeforeIsNeverAssigned(t *testing.T) {
	history(t, func(w *world) {
		w.hold("10.0.0.1", singlePod("old"))
		a := w.node("a")
		p := pool("p", 0, "10.0.0.1-10.0.0.2")
		if s := a.add(w.pod("new", a), p); s.addrs[0] != netip.MustParseAddr("10.0.0.2") {
			w.Errorf("the pod got %v", s.addrs)
		}
		_, err := a.tryAdd(w.Context(), w.pod("another", a), p)
		if exhausted := new(*lessee.ExhaustedError); !errors.As(err, exhausted) {
			w.Errorf("the pool has an address for another pod: %v", err)
		}
	})
}

func TestPodInAnExhaustedPoolGetsTheAddressThatIsPinnedToIt(t *testing.T) {
	for name, newPod := range map[string]func(*world, *node) pod{
		"a pod":               func(w *world, on *node) pod { return w.pod("web-0", on) },
		"a StatefulSet's pod": func(w *world, on *node) pod { return w.member("web-0", on) },
	} {
		t.Run(name, func(t *testing.T) {
			history(t, func(w *world) {
				w.hold("10.0.0.1", singlePod("other"))
				w.hold("10.0.0.17", singlePod("web-0"))
				a := w.node("a")
				s := a.add(newPod(w, a), pool("p", 0, "10.0.0.1-10.0.0.1", "10.0.0.17-10.0.0.17"))
				w.wantAddrs(s.addrs, []netip.Addr{addr("10.0.0.17")})
				if pin, _ := w.pinAt(s.addrs[0]); pin.Holder().Kind == lease.HolderPod {
					w.Errorf("the pin of the single pod is left\n%s", w)
				}
			})
		})
	}
}

func TestPodGetsNoAddressThatIsPinnedToAnotherOfItsInterfaces(t *testing.T) {
	history(t, func(w *world) {
		running := singlePod("old")
		running.Interface = "net7"
		w.hold("10.0.0.1", running)
		a := w.node("a")
		_, err := a.tryAdd(w.Context(), w.pod("old", a), pool("p", 0, "10.0.0.1-10.0.0.1"))
		if exhausted := new(*lessee.ExhaustedError); !errors.As(err, exhausted) {
			w.Errorf("the ADD ends with %v", err)
		}
	})
}

// A node may have leased the address ahead of need before it was known that a pod has it.
func TestLesseeKeepsAnAddressThatAPodHadBeforeOutOfUse(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 2, "10.0.0.1-10.0.0.2")
		s := a.add(w.pod("new", a), p)
		other := map[string]string{"10.0.0.1": "10.0.0.2", "10.0.0.2": "10.0.0.1"}[s.addrs[0].String()]
		w.hold(other, singlePod("old"))
		if err := a.Observe(w.block(s.addrs[0])); err != nil {
			w.Fatal(err)
		}
		w.pass(time.Hour)
		a.tidy()
		if free := a.Free(); len(free) > 0 {
			w.Errorf("%v is free", free)
		}
		b := w.block(s.addrs[0])
		if _, pinned := b.PinAt(netip.MustParseAddr(other)); !pinned {
			w.Errorf("the pin of %s is gone\n%s", other, w)
		}
	})
}

func TestNothingIsClaimedFromAPoolThatWasNotSurveyed(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 4, "10.0.0.1-10.0.0.9")
		p.Unsurveyed = true
		for _, pod := range []pod{w.pod("plain", a), w.member("web-0", a)} {
			if _, err := a.tryAdd(w.Context(), pod, p); !errors.Is(err, lessee.ErrUnsurveyed) {
				w.Errorf("ADD of %s: %v", pod.name, err)
			}
		}
		if err := a.ClaimAhead(w.Context(), p, 4); err != nil || len(a.Free()) > 0 {
			w.Errorf("claimed %v, %v", a.Free(), err)
		}
	})
}

// The endpoint is from another IPAM, and the pod asks for another pool by now.
func TestIdentityWaitsForTheSurveyOfThePoolInItsEndpoint(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		if _, err := w.cluster.PutEndpoint(w.Context(), lease.Endpoint{Namespace: namespace, Pod: "web-0", Sticky: true, Addresses: []lease.EndpointAddress{
			{Interface: ifname, Addr: addr("10.1.0.7"), Detail: []byte(`{}`)},
		}}); err != nil {
			w.Fatal(err)
		}
		r := w.member("web-0", a).request("c1", pool("p", 0, "10.0.0.1-10.0.0.9"))
		r.Judge = func(c *lease.Candidate) { c.Unsurveyed = true }
		if got, err := a.Acquire(w.Context(), r); !errors.Is(err, lessee.ErrUnsurveyed) {
			w.Fatalf("before the survey: %v, %v", got, err)
		}
		w.hold("10.1.0.7", lease.Identity{Namespace: namespace, Pod: "web-0", Interface: ifname})
		if got, err := a.Acquire(w.Context(), r); err != nil || got[0].Addr != addr("10.1.0.7") {
			w.Errorf("after the survey: %v, %v", got, err)
		}
	})
}

// A backup brings endpoints back, and no pins.
func TestAddressOfARestoredEndpointGoesToItsPodAgainIfItIsFree(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.9")
		for name, addr := range map[string]string{"web-0": "10.0.0.7", "web-1": "10.0.0.8"} {
			if _, err := w.cluster.PutEndpoint(w.Context(), lease.Endpoint{Namespace: namespace, Pod: name, Sticky: true, Addresses: []lease.EndpointAddress{
				{Interface: ifname, Addr: netip.MustParseAddr(addr), Detail: []byte(`{}`)},
			}}); err != nil {
				w.Fatal(err)
			}
		}
		w.hold("10.0.0.8", singlePod("old"))
		if s := a.add(w.member("web-0", a), p); s.addrs[0] != netip.MustParseAddr("10.0.0.7") {
			w.Errorf("web-0 got %v", s.addrs)
		}
		if s := b.add(w.member("web-1", b), p); s.addrs[0] == netip.MustParseAddr("10.0.0.8") {
			w.Errorf("web-1 got %v, which another pod has", s.addrs)
		}
	})
}
