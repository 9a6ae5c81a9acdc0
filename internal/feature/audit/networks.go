package audit

import (
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// Network holds the pools of the enabled IP versions that a NetworkAttachmentDefinition names.
type Network struct {
	// Name is "namespace/name".
	Name       string
	IPv4, IPv6 []string
}

func checkPoolsOfNetworksExist(v *indexedSnapshot, report reportViolationFunc) {
	staying := forecast.PoolsByName{}
	for _, pool := range v.Pools {
		if pool.Stored.DeletionTimestamp == nil {
			staying[pool.Name] = pool.Stored
		}
	}
	for _, n := range v.Networks {
		for _, name := range slices.Concat(selection.MissingPools(staying, 4, n.IPv4), selection.MissingPools(staying, 6, n.IPv6)) {
			report("network %s names pool %s, which does not exist or is being deleted", n.Name, bounded.Name(name))
		}
	}
}
