package inventory

import (
	"net/netip"
	"strings"

	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/lease"
)

// ReleaserRole is the chart's role that lets a team release the addresses that are retained in its namespace.
const ReleaserRole = "holdfast-releaser"

// Team describes the records of a user who may read only some namespaces.
type Team struct {
	// Namespaces has those whose pods, SpiderEndpoints and StatefulSets were read.
	Namespaces sets.Set[string]
	// pods has the pod of each address by the status of the pools, as namespace/name.
	pods map[netip.Addr]string
	// unlisted has the pools whose status is too long to name their pods.
	unlisted sets.Set[string]
}

// NewTeam returns a Team without namespaces. It learns the pods of the others from the status of the pools.
func NewTeam(pools []*v2beta1.SpiderIPPool) *Team {
	t := &Team{Namespaces: sets.New[string](), pods: map[netip.Addr]string{}, unlisted: sets.New[string]()}
	for _, pool := range pools {
		allocations, _ := v2beta1.DecodeAllocations(pool.Status.AllocatedIPs) // A malformed list names no pod.
		for addr, a := range allocations {
			t.pods[addr] = a.Pod
		}
		if count := pool.Status.AllocatedIPCount; count == nil || *count > int64(len(allocations)) {
			t.unlisted.Insert(pool.Name)
		}
	}
	return t
}

// IsHidden reports whether the user may not read the objects of a namespace.
func (r *Records) IsHidden(namespace string) bool {
	return r.Team != nil && namespace != "" && !r.Team.Namespaces.Has(namespace)
}

// NamespacesWith returns the namespaces that have one of the addresses, by their blocks and the status of the pools. Team must be set.
func (r *Records) NamespacesWith(addrs []netip.Addr) sets.Set[string] {
	all := sets.New[string]()
	for _, addr := range addrs {
		pin, _ := r.BlockOf(addr).PinAt(addr)
		namespace, _, _ := strings.Cut(r.Team.pods[addr], "/")
		workload, _ := r.BlockOf(addr).NamedBy(addr)
		all.Insert(namespace, pin.Holder().Namespace, workload.Namespace)
	}
	return all
}

// fillFromPoolStatus describes a leased address that no readable record has. It reports false if no pod has the address.
func (v *indexedRecords) fillFromPoolStatus(a *AddressDescription) bool {
	namespace, pod, _ := strings.Cut(v.Team.pods[a.Address], "/")
	switch {
	case v.IsHidden(namespace):
		a.State, a.Namespace, a.Pod = AssignedToPod, namespace, pod
		v.fillAddressOwner(a, lease.Holder{Kind: lease.HolderPod, Namespace: namespace, Name: pod})
	case v.Team.unlisted.HasAny(a.Pools...):
		a.KeptBy = "node " + a.Node + ", for a pod that you may not read, or for its next one"
	default:
		return false
	}
	return true
}
