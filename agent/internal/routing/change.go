package routing

import (
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

// diffRoutes returns the routes to put and to remove in order to get from before to after. The order ensures
// that every packet follows either its old or its new route at each step: a more specific route is added
// before the route that covers it changes, and removed only afterwards.
func diffRoutes(before, after []nodenet.Route) (put []nodenet.Route, remove []netip.Prefix) {
	for _, r := range after {
		if !slices.Contains(before, r) {
			put = append(put, r)
		}
	}
	for _, r := range before {
		if !slices.ContainsFunc(after, func(other nodenet.Route) bool { return other.Destination == r.Destination }) {
			remove = append(remove, r.Destination)
		}
	}
	slices.SortStableFunc(put, func(x, y nodenet.Route) int { return y.Destination.Bits() - x.Destination.Bits() })
	slices.SortStableFunc(remove, func(x, y netip.Prefix) int { return x.Bits() - y.Bits() })
	return put, remove
}
