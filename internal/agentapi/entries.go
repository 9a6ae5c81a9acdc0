package agentapi

import (
	"errors"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// PoolOfEntry returns the name of the pool that an address came from, or an empty string.
func PoolOfEntry(e *lease.Entry) string {
	stored, _ := cluster.DecodeAddressConfig(e.Detail) // Stored settings that cannot be decoded count as empty.
	return stored.Pool
}

// AssignedConfigs returns the prefix, gateway and routes of each assigned address whose journal entry
// satisfies match. It skips addresses that were assigned in advance and that no CNI ADD has requested yet.
func AssignedConfigs(lessee *lease.Lessee, match func(*lease.Entry) bool) (details []cluster.AddressConfig, err error) {
	for _, e := range lessee.Where(match) {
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
func HasAddress(lessee *lease.Lessee, owner lease.Owner) bool {
	return slices.ContainsFunc(lessee.OfPod(owner.PodUID), func(e lease.Entry) bool { return e.Owner == owner })
}
