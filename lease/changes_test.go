package lease

import "testing"

func TestChangesOfALeaseAreCountedByKind(t *testing.T) {
	was := Block{Leases: []Lease{{Node: Node{UID: "here"}, Addrs: 0b0011}, {Node: Node{UID: "there"}, Addrs: 0b1100}}}
	is := Block{Leases: []Lease{{Node: Node{UID: "here"}, Addrs: 0b1110110}, {Node: Node{UID: "there"}, Addrs: 0b1000}}}
	var c Changes
	c.addLeaseDifference("here", &was, &is)
	if want := (Changes{Claimed: 3, TakenOver: 1, Yielded: 1}); c != want {
		t.Errorf("the update counts as %+v, want %+v", c, want)
	}
}
