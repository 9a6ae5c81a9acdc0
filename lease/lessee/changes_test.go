package lessee

import (
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
)

func TestChangesOfALeaseAreCountedByKind(t *testing.T) {
	was := lease.Block{Leases: []lease.Lease{{Node: lease.Node{UID: "here"}, Addrs: 0b0011}, {Node: lease.Node{UID: "there"}, Addrs: 0b1100}}}
	is := lease.Block{Leases: []lease.Lease{{Node: lease.Node{UID: "here"}, Addrs: 0b1110110}, {Node: lease.Node{UID: "there"}, Addrs: 0b1000}}}
	var c Changes
	c.addLeaseDifference("here", &was, &is)
	if want := (Changes{Claimed: 3, TakenOver: 1, Yielded: 1}); c != want {
		t.Errorf("the update counts as %+v, want %+v", c, want)
	}
}
