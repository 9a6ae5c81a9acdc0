package subnetplan

import (
	"net/netip"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Usage says what the addresses of a subnet are used for.
type Usage struct {
	// Taken holds the addresses that are leased or pinned.
	Taken Set
	// Foreign holds the addresses that pods have from another IPAM. No pool gets them.
	Foreign Set

	// unusable holds the addresses that no new pod can get: reserved addresses, and those of nodes and external
	// hosts. ofHosts holds only the last two kinds.
	unusable, ofHosts Set
	// withheld holds the addresses that running pods cannot count on: retained addresses, and those that a node
	// which does not answer leases for ordinary pods.
	withheld Set
	// assignedFrom holds, for each pool's name, the addresses that pods have from that pool. assigned is the
	// union of these sets.
	assignedFrom map[string]Set
	assigned     Set
}

// Records are the objects that show the use of addresses. They may include objects of other subnets.
type Records struct {
	Blocks    []*ipblock.Object
	Endpoints []*holder.Endpoint
	Reserved  []*v2beta1.SpiderReservedIP
	Nodes     []*corev1.Node
}

// Usage returns the use of the addresses in the records.
func (r *Records) Usage() Usage {
	var taken, reserved, ofHosts, withheld []netipx.IPRange
	silent := map[string]bool{}
	for _, node := range r.Nodes {
		if !cluster.IsKubeletReporting(node) {
			silent[string(node.UID)] = true
		}
		for _, a := range node.Status.Addresses {
			if addr, err := netip.ParseAddr(a.Address); err == nil {
				ofHosts = append(ofHosts, single(addr))
			}
		}
	}
	for _, b := range r.Blocks {
		taken = append(taken, TakenIn(b)...)
		for _, l := range b.Block.Leases {
			if silent[l.Node.UID] {
				withheld = append(withheld, addressesAt(&b.Block, l.Addrs&^b.Block.Pinned())...)
			}
		}
		for _, p := range b.Block.Pins {
			if p.Holder().EndsWithLease() {
				ofHosts = append(ofHosts, single(p.Addr))
			}
		}
	}
	for _, object := range r.Reserved {
		if addrs, _ := object.Spec.Addresses(); object.DeletionTimestamp == nil { // The valid items count.
			reserved = append(reserved, SetOf(addrs)...)
		}
	}
	u := Usage{Taken: Union(taken), unusable: Union(reserved, ofHosts), ofHosts: Union(ofHosts), assignedFrom: map[string]Set{}}
	assigned := map[string][]netipx.IPRange{}
	for _, e := range r.Endpoints {
		for _, evidence := range e.Evidence {
			assigned[evidence.Pool] = append(assigned[evidence.Pool], single(evidence.Addr))
			if identity.RetentionAnnotationsOf(e).Since != "" {
				withheld = append(withheld, single(evidence.Addr))
			}
		}
	}
	for pool, addrs := range assigned {
		u.assignedFrom[pool] = Union(addrs).Within(u.Taken) // An endpoint may outlast its lease.
		u.assigned = append(u.assigned, u.assignedFrom[pool]...)
	}
	u.assigned = Union(u.assigned)
	u.withheld = Union(withheld).Within(u.Taken)
	return u
}

// TakenIn returns the addresses of a block that are leased or pinned. All addresses of an invalid block count.
func TakenIn(b *ipblock.Object) Set {
	if b.Err == nil {
		return Union(addressesAt(&b.Block, b.LeasedOrPinned()))
	}
	if prefix, err := lease.ParseName(b.Name); err == nil {
		return Set{netipx.RangeOfPrefix(prefix)}
	}
	return nil
}

func addressesAt(b *lease.Block, offsets lease.Set) (ranges []netipx.IPRange) {
	for offset := range offsets.Offsets() {
		ranges = append(ranges, single(b.Addr(offset)))
	}
	return ranges
}

func single(addr netip.Addr) netipx.IPRange { return netipx.IPRangeFrom(addr, addr) }
