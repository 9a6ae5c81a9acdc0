package coordinator

import (
	"slices"

	"github.com/holdfast-ipam/holdfast/cni"
)

// An ADD uses the settings that the agent has at that moment. The SpiderCoordinator may be missing just then,
// and may come back unchanged, so that no change of the settings announces that the pod lacks routes. Upkeep
// therefore compares each new saved request with the settings that it knows.

// readNewRequests reads the requests that were saved since its last call, and reports whether one of them was
// answered with other settings than cluster. The caller holds the node's lock.
func (u *Upkeep) readNewRequests(cluster *cni.Coordination) (outdated bool) {
	now := make(map[string]bool, len(u.lacksCIDRs))
	for _, f := range listRequestFiles(u.Requests, func(requestFile) bool { return true }) {
		lacksCIDRs, known := u.lacksCIDRs[f.path]
		if !known {
			var differs bool
			lacksCIDRs, differs = summarizeRequest(f, cluster)
			outdated = outdated || differs
		}
		now[f.path] = lacksCIDRs
	}
	u.lacksCIDRs, u.clusterKnown = now, cluster != nil
	return outdated
}

// summarizeRequest reads a saved request, and reports whether its routes differ from those that the cluster's
// current settings would give it. lacksCIDRs is set if the request is for the pod's first interface, and neither
// the network configuration nor the agent named a network behind the node.
func summarizeRequest(f requestFile, cluster *cni.Coordination) (lacksCIDRs, differs bool) {
	s, err := f.read()
	if err != nil {
		return false, true
	}
	atStart, err := s.toPlanInput(f, nil)
	if err != nil {
		return false, true
	}
	lacksCIDRs = atStart.ifName == atStart.firstNIC && len(atStart.hijackCIDRs) == 0
	current, err := s.toPlanInput(f, cluster)
	if err != nil {
		return lacksCIDRs, true
	}
	sameRoutes := slices.Equal(atStart.hijackCIDRs, current.hijackCIDRs) && slices.Equal(atStart.detectedPodCIDRs, current.detectedPodCIDRs) &&
		slices.Equal(atStart.clusterRoutes, current.clusterRoutes)
	return lacksCIDRs, !sameRoutes || atStart.hostTable != current.hostTable
}

// WaitsForCIDRs reports whether a pod has started without routes to Services, and the cluster's CIDRs were
// still unknown at the last call of Look.
func (u *Upkeep) WaitsForCIDRs() bool {
	for _, lacks := range u.lacksCIDRs {
		if lacks && !u.clusterKnown {
			return true
		}
	}
	return false
}
