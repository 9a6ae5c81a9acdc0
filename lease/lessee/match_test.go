package lessee_test

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func TestParkedAddressesNeverShareAnInterface(t *testing.T) {
	list := []lease.EndpointAddress{{Interface: "net1", Addr: addr("10.0.0.1")}}
	for _, test := range []struct{ ifname, addr, want string }{
		{"net1", "10.0.0.2", "was:net1"},
		{"net1", "fd00::2", "was:net1+"},
		{"net1", "10.0.0.3", "was:net1++"},
		{"was:net1", "10.0.0.4", "was:net1+++"},
		{"was:net2", "10.0.0.5", "was:net2"},
	} {
		list = lease.Park(list, lease.EndpointAddress{Interface: test.ifname, Addr: addr(test.addr)})
		if got := list[len(list)-1]; got.Interface != test.want || got.Addr != addr(test.addr) || !got.Parked() {
			t.Errorf("%s of %s is parked as %+v, want %s", test.addr, test.ifname, got, test.want)
		}
	}
	if len(list) != 6 || list[0].Parked() {
		t.Errorf("the list is %v", list)
	}
}

// addIn is the ADD of an interface in a network that has one pool. Only the addresses of that pool match it.
func (n *node) addIn(p pod, ifname string, network lessee.Pool) netip.Addr {
	n.w.Helper()
	r := p.request("sandbox-"+p.uid, network)
	r.Owner.Interface = ifname
	r.Judge = func(c *lease.Candidate) {
		if c.Match = max(c.Match, lease.SameNetwork); !network.Ranges.Contains(c.Addr) {
			c.Match = lease.NoMatch
		}
	}
	entries, err := n.Acquire(n.w.Context(), r)
	if err != nil || len(entries) != 1 {
		n.w.Fatalf("ADD of %s of %s: %v, %v\n%s", ifname, p.name, entries, err, n.w)
	}
	return entries[0].Addr
}

// nextMember ends a StatefulSet's pod, and creates the next one on a node.
func (n *node) nextMember(p pod, on *node) pod {
	n.w.Helper()
	n.ReleasePod(p.uid)
	return n.w.member(p.name, on)
}

func TestAddressWaitsParkedForTheInterfaceThatHasItsNetworkNow(t *testing.T) {
	for _, moves := range []bool{false, true} {
		history(t, func(w *world) {
			a := w.node("a")
			next := a
			if moves {
				next = w.node("b")
			}
			red, blue := pool("red", 0, "10.0.0.1-10.0.0.9"), pool("blue", 0, "10.1.0.1-10.1.0.9")
			web := w.member("web-0", a)
			kept := a.addIn(web, "net1", red)
			web = a.nextMember(web, next)
			if got := next.addIn(web, "net1", blue); !blue.Ranges.Contains(got) {
				t.Fatalf("net1 has %s, which is not of its network", got)
			}
			if parked := w.cluster.Endpoints()[0].Of("was:net1"); len(parked) != 1 || parked[0].Addr != kept {
				t.Fatalf("%s is not parked\n%s", kept, w)
			}
			if got := next.addIn(web, "net2", red); got != kept {
				t.Fatalf("net2 has %s, want %s\n%s", got, kept, w)
			}
			next.wantReaffirm(true)
			w.wantPinnedTo(kept, lease.Identity{Namespace: namespace, Pod: "web-0", Interface: "net2"})
		})
	}
}

func TestInterfacesInOneNetworkKeepTheirOwnAddresses(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		red := pool("red", 0, "10.0.0.1-10.0.0.9")
		web := w.member("web-0", a)
		had := []netip.Addr{a.addIn(web, "net1", red), a.addIn(web, "net2", red)}
		web = a.nextMember(web, a)
		second := a.addIn(web, "net2", red)
		w.wantAddrs([]netip.Addr{a.addIn(web, "net1", red), second}, had)
		if third := a.addIn(web, "net3", red); had[0] == had[1] || slices.Contains(had, third) {
			t.Errorf("the interfaces have %v and %s", had, third)
		}
	})
}

// Otherwise the collector could remove the pin before the endpoint is written again.
func TestEndpointGoesOnNamingAnAddressThatAnEarlierInterfaceHasGot(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		red := pool("red", 0, "10.0.0.1-10.0.0.9")
		web := w.member("web-0", a)
		kept := a.addIn(web, "net1", red)
		web = a.nextMember(web, a)
		first, second := a.addIn(web, "eth0", red), a.addIn(web, "net1", red)
		if e := w.cluster.Endpoints()[0]; first != kept || second == kept || !e.Has(first) || !e.Has(second) {
			t.Errorf("eth0 has %s and net1 %s, and the endpoint names %v", first, second, e.Addresses)
		}
	})
}

// The endpoint would record both with the network of the first.
func TestAddressThatTheEndpointLacksDoesNotJoinAnOlderOneOnItsInterface(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		web := w.member("web-0", a)
		first := a.addIn(web, "eth0", pool("red", 0, "10.0.0.1-10.0.0.9"))
		older := w.cluster.Endpoints()[0]
		older.Addresses = []lease.EndpointAddress{{Interface: "eth0", Addr: addr("fd00::1")}}
		if _, err := w.cluster.PutEndpoint(w.Context(), older); err != nil {
			t.Fatal(err)
		}
		a.addIn(web, "net1", pool("blue", 0, "10.1.0.1-10.1.0.9"))
		if e := w.cluster.Endpoints()[0]; !e.Has(first) || len(e.Of("eth0")) != 1 {
			t.Errorf("eth0 has %s, and the endpoint names %v", first, e.Addresses)
		}
	})
}

func TestEndpointFromAnotherNodeGoesBeforeTheJournal(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		old, later := pool("old", 0, "10.0.0.1-10.0.0.9"), pool("later", 0, "10.1.0.1-10.1.0.9")
		web := w.member("web-0", a)
		a.addIn(web, "net1", old)
		web = a.nextMember(web, b)
		home := b.addIn(web, "net1", later)
		web = b.nextMember(web, a)
		if got := a.addIn(web, "net1", pool("both", 0, "10.0.0.1-10.1.0.9")); got != home {
			t.Errorf("the pod has %s, and its predecessor had %s\n%s", got, home, w)
		}
	})
}
