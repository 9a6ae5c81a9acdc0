package dns

import (
	"cmp"
	"net/netip"
	"slices"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
)

// member is a pod of the source.
type member struct {
	// endpoint is the pod's element in slice, which Kubernetes wrote for the source.
	endpoint *discoveryv1.Endpoint
	slice    *discoveryv1.EndpointSlice
	// record is the SpiderEndpoint of the pod or of its virtual machine, or nil.
	record *holder.Endpoint
	// addresses are those in record that may be published.
	addresses []interfaceAddress
}

// listMembers returns the pods in the source's slices, without their records. A pod that is in a slice of each IP
// version is returned once. The result is sorted by the pod's name.
func listMembers(sourceSlices []*discoveryv1.EndpointSlice) (members []member) {
	sorted := slices.SortedFunc(slices.Values(sourceSlices), func(x, y *discoveryv1.EndpointSlice) int {
		return cmp.Or(cmp.Compare(x.AddressType, y.AddressType), cmp.Compare(x.Name, y.Name))
	})
	seen := map[types.UID]bool{}
	for _, slice := range sorted {
		for i, e := range slice.Endpoints {
			if e.TargetRef != nil && e.TargetRef.Kind == "Pod" && !seen[e.TargetRef.UID] {
				seen[e.TargetRef.UID] = true
				members = append(members, member{endpoint: &slice.Endpoints[i], slice: slice})
			}
		}
	}
	slices.SortStableFunc(members, func(x, y member) int { return cmp.Compare(x.podName(), y.podName()) })
	return members
}

func (m member) podName() string { return m.endpoint.TargetRef.Name }

func (m member) podUID() types.UID { return m.endpoint.TargetRef.UID }

// isPodOf reports whether a SpiderEndpoint shows this pod, and not an earlier or later pod of the same name.
func (m member) isPodOf(record *holder.Endpoint) bool {
	return record != nil && record.Err == nil && record.Record.PodUID == string(m.podUID())
}

// isServing reports whether the pod is ready. The condition Ready does not say so: it is always true if the source
// has publishNotReadyAddresses.
func (m member) isServing() bool {
	return *cmp.Or(m.endpoint.Conditions.Serving, m.endpoint.Conditions.Ready, new(true))
}

func (m member) isTerminating() bool { return *cmp.Or(m.endpoint.Conditions.Terminating, new(false)) }

// rank orders the pods of a migrating virtual machine, which share their addresses. The highest rank is published.
func (m member) rank() (rank int) {
	for _, merit := range []bool{m.isServing(), !m.isTerminating(), m.isPodOf(m.record)} {
		if rank *= 2; merit {
			rank++
		}
	}
	return rank
}

// keepOnePodPerRecord drops all pods of a virtual machine except the one with the highest rank.
func keepOnePodPerRecord(members []member) (kept []member) {
	position := map[string]int{}
	for _, m := range members {
		if m.record == nil {
			kept = append(kept, m)
		} else if i, found := position[m.record.Name]; !found {
			position[m.record.Name] = len(kept)
			kept = append(kept, m)
		} else if m.rank() > kept[i].rank() {
			kept[i] = m
		}
	}
	return kept
}

type interfaceAddress struct {
	ifname, pool string
	addr         netip.Addr
}

// listAddresses returns the addresses on a pod's interfaces that isConfirmed accepts. It leaves out link-local and
// other special addresses, for which the API server would refuse the whole slice.
func listAddresses(record *holder.Endpoint, isConfirmed func(*holder.Evidence) bool) (all []interfaceAddress) {
	for _, e := range record.Evidence {
		if !e.IsParked() && e.Addr.IsGlobalUnicast() && isConfirmed(&e) {
			all = append(all, interfaceAddress{e.Holder.Interface, e.Pool, e.Addr})
		}
	}
	return all
}

// selectAddresses returns the addresses of the requested interfaces. A pool selects its interface with the addresses
// of both IP versions.
func (r request) selectAddresses(all []interfaceAddress) (selected []netip.Addr) {
	byPool := map[string]bool{}
	for _, a := range all {
		if _, named := slices.BinarySearch(r.pools, a.pool); named {
			byPool[a.ifname] = true
		}
	}
	for _, a := range all {
		if a.ifname == r.ifname || byPool[a.ifname] {
			selected = append(selected, a.addr)
		}
	}
	return selected
}
