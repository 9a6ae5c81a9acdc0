package affinity

import (
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/feature"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// dropReplacedAddresses drops the kept addresses that are to be replaced, and selects the pools of their replacements.
// The pod then goes where its new address works.
func (i *podInterface) dropReplacedAddresses() {
	if len(i.kept) == 0 {
		return
	}
	var kept, replaced []netip.Addr
	for _, k := range i.kept {
		kept = append(kept, k.Addr)
	}
	input := i.input
	for _, replace := range feature.Replacers() {
		replaced = append(replaced, replace(&input, kept)...)
	}
	if len(replaced) == 0 {
		return
	}
	// If no pool can replace the address, the agent falls back to it.
	selected, err := selection.SelectByVersion(input)
	if err == nil && !slices.ContainsFunc(replaced, func(addr netip.Addr) bool { return selected.IsUnserved(selection.IPVersionOf(addr)) }) {
		i.selected = selected
		i.kept = slices.DeleteFunc(slices.Clone(i.kept), func(k keptAddress) bool { return slices.Contains(replaced, k.Addr) })
	}
}
