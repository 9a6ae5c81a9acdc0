package lessee_test

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// The pool has three addresses: node a has one itself, b holds all as spares, and pods want them.
func TestNoPodGetsTheAddressOfANodesInterface(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 3, "10.0.0.1-10.0.0.3")
		any := b.add(w.pod("any", b), p)
		mine := b.Free()[0]
		own := map[netip.Addr]string{mine: "ens192"}
		if taken := new(*lessee.TakenError); !errors.As(a.KeepOut(w.Context(), own), taken) {
			w.Fatal("the address was leased to another node")
		}
		b.exchange()
		if err := a.KeepOut(w.Context(), own); err != nil {
			w.Fatal(err)
		}
		w.costs(func() {
			if err := a.KeepOut(w.Context(), own); err != nil {
				w.Error(err)
			}
		})
		a.restart()
		a.tidy()
		for _, n := range []*node{a, b} {
			for range 3 {
				if s, err := n.tryAdd(w.Context(), w.pod("next", n), p); err == nil && (s.addrs[0] == mine || s.addrs[0] == any.addrs[0]) {
					w.Errorf("a pod got %s", s.addrs[0])
				}
			}
		}
		if err := a.KeepOut(w.Context(), nil); err != nil {
			w.Fatal(err)
		}
		if s := a.add(w.pod("last", a), p); s.addrs[0] != mine {
			w.Errorf("got %s, and %s is free again", s.addrs[0], mine)
		}
	})
}
