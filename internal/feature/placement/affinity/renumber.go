package affinity

import (
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/feature/renumber"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// applyRenumberRequests drops the kept addresses that `kubectl holdfast renumber` has asked to replace, and selects
// the pools of their replacements. The pod then goes where its new address works.
func (i *podInterface) applyRenumberRequests() {
	pod := i.input.Decoded
	if len(i.kept) == 0 || pod.IsMigrationTarget { // A migrating guest cannot change its address.
		return
	}
	input, remaining := i.input, slices.Clone(i.kept)
	for _, pool := range input.Pools.List() {
		for _, r := range renumber.RequestsIn(pool) {
			isForPod := r.Namespace == pod.Object.Namespace && r.Name == pod.Identity.Name && r.Kind == pod.Identity.Kind
			if n := slices.IndexFunc(remaining, func(k keptAddress) bool { return k.Addr == r.Address }); isForPod && n >= 0 {
				remaining = slices.Delete(remaining, n, n+1)
				input.OverridePool(r.Address, r.Pool)
			}
		}
	}
	// If no pool can replace the address, the agent falls back to it.
	selected, err := selection.SelectByVersion(input)
	lacksReplacement := func(k keptAddress) bool {
		remains := slices.ContainsFunc(remaining, func(o keptAddress) bool { return o.Addr == k.Addr })
		return !remains && selected.IsUnserved(selection.IPVersionOf(k.Addr))
	}
	if err == nil && len(remaining) < len(i.kept) && !slices.ContainsFunc(i.kept, lacksReplacement) {
		i.selected, i.kept = selected, remaining
	}
}
