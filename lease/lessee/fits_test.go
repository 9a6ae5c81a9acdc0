package lessee_test

import (
	"net/netip"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// addFitting is an ADD of a pod whose node can use the addresses of the pool only.
func (n *node) addFitting(p pod, of lessee.Pool) netip.Addr {
	n.w.Helper()
	r := p.request("c-"+p.uid, of)
	r.Judge = func(c *lease.Candidate) {
		if c.Whence == lease.Elsewhere && !of.Ranges.Contains(c.Addr) {
			c.Refusal = lease.LostByMove
		}
	}
	entries, err := n.Acquire(n.w.Context(), r)
	if err != nil {
		n.w.Fatal(err)
	}
	return entries[0].Addr
}

func TestPodGetsAnotherAddressWhereItsOwnIsOfNoUse(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		left, right := pool("left", 0, "10.0.0.1-10.0.0.4"), pool("right", 0, "10.0.1.1-10.0.1.4")
		before := a.add(w.member("web-0", a), left)
		next := w.recreate(before, a, b)
		moved := b.addFitting(next, right)
		if !right.Ranges.Contains(moved) {
			w.Errorf("on the other node the pod has %s", moved)
		}
		e, err := w.cluster.Endpoint(w.Context(), namespace, "web-0")
		if err != nil || len(e.Addresses) != 1 || e.Addresses[0].Addr != moved {
			w.Errorf("the endpoint names %v, %v: the collector would keep the address that was left", e.Addresses, err)
		}
	})
}

func TestPodThatStaysOnItsNodeKeepsItsAddressWhateverFits(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		left, right := pool("left", 0, "10.0.0.1-10.0.0.4"), pool("right", 0, "10.0.1.1-10.0.1.4")
		before := a.add(w.member("web-0", a), left)
		if got := a.addFitting(w.recreate(before, a, a), right); got != before.addrs[0] {
			w.Errorf("the pod had %v and has %s", before.addrs, got)
		}
	})
}
