package agentapi

import (
	"errors"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// PoolOfEntry returns the name of the pool that an address came from, or an empty string.
func PoolOfEntry(e *lessee.Entry) string {
	stored, _ := cluster.DecodeAddressConfig(e.Detail) // Stored settings that cannot be decoded count as empty.
	return stored.Pool
}

// AssignedConfigs returns the prefix, gateway and routes of each assigned address whose journal entry
// satisfies match. It skips addresses that were assigned in advance and that no CNI ADD has requested yet.
func AssignedConfigs(l *lessee.Lessee, match func(*lessee.Entry) bool) (details []cluster.AddressConfig, err error) {
	for _, e := range l.Where(match) {
		if !e.InUse() {
			continue
		}
		d, decodeErr := cluster.DecodeAddressConfig(e.Detail)
		err = errors.Join(err, decodeErr)
		details = append(details, d)
	}
	return details, err
}

// HasAddress reports whether the journal has an address for the owner, which is one interface of a pod.
func HasAddress(l *lessee.Lessee, owner lessee.Owner) bool {
	return slices.ContainsFunc(l.OfPod(owner.PodUID), func(e lessee.Entry) bool { return e.Owner == owner })
}
