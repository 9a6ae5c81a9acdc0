package routing

import (
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/nodenet"
)

// change returns the steps from some routes to others. Between the steps, packets to an address go
// the way of before or that of afterwards: a longer destination is there before the shorter one
// around it changes, and stays until then.
func change(was, is []nodenet.Route) (put []nodenet.Route, remove []netip.Prefix) {
	for _, r := range is {
		if !slices.Contains(was, r) {
			put = append(put, r)
		}
	}
	for _, r := range was {
		if !slices.ContainsFunc(is, func(other nodenet.Route) bool { return other.Destination == r.Destination }) {
			remove = append(remove, r.Destination)
		}
	}
	slices.SortStableFunc(put, func(x, y nodenet.Route) int { return y.Destination.Bits() - x.Destination.Bits() })
	slices.SortStableFunc(remove, func(x, y netip.Prefix) int { return x.Bits() - y.Bits() })
	return put, remove
}
