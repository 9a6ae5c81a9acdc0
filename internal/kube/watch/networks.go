package watch

import (
	"iter"
	"maps"
	"net/netip"
	"slices"

	"go4.org/netipx"
)

// The index of networks is a tree of prefixes whose lengths are multiples of cellStep. A network's cell is the
// smallest of these that contains it. An object is listed at its cell, and below that cell and each larger one. Two
// networks overlap only if the cell of one is below that of the other, so a search reads one list for each level.
const (
	networkIndex = "networks"
	cellStep     = 4

	atCell, belowCell = "=", "<"
)

// cellsOf yields the cell of a network, and then each larger one. An invalid network has none.
func cellsOf(network netip.Prefix) iter.Seq[netip.Prefix] {
	return func(yield func(netip.Prefix) bool) {
		for bits := network.Bits() - network.Bits()%cellStep; network.IsValid() && bits >= 0; bits -= cellStep {
			if !yield(netip.PrefixFrom(network.Addr(), bits).Masked()) {
				return
			}
		}
	}
}

// cellKeys returns a key with the mark first for the cell of each network, and one with the mark rest for that cell and
// each larger one.
func cellKeys(networks []netip.Prefix, first, rest string) (keys []string) {
	isFirst, isSeen := map[netip.Prefix]bool{}, map[netip.Prefix]bool{}
	for _, network := range networks {
		for cell := range cellsOf(network) {
			if cell.Bits() > network.Bits()-cellStep && !isFirst[cell] {
				keys, isFirst[cell] = append(keys, first+cell.String()), true
			}
			if isSeen[cell] {
				break
			}
			keys, isSeen[cell] = append(keys, rest+cell.String()), true
		}
	}
	return keys
}

// Overlapping returns the cached objects that have an address in one of the networks, in the order of their keys. Its
// cost does not depend on the objects in other networks. It finds nothing without [Options.Networks].
func (i Informer[T]) Overlapping(networks ...netip.Prefix) (found []T) {
	guarded, ok := i.TypedSharedIndexInformer.(*guardedInformer[T])
	if !ok {
		return nil
	}
	near := map[string]T{}
	for _, key := range cellKeys(networks, belowCell, atCell) {
		for _, object := range i.By(networkIndex, key) {
			near[object.GetNamespace()+"/"+object.GetName()] = object
		}
	}
	var builder netipx.IPSetBuilder
	for _, network := range networks {
		builder.AddPrefix(network)
	}
	wanted, _ := builder.IPSet() // The set lacks only the invalid networks.
	for _, key := range slices.Sorted(maps.Keys(near)) {
		if slices.ContainsFunc(guarded.networksOf(near[key]), wanted.OverlapsPrefix) {
			found = append(found, near[key])
		}
	}
	return found
}
