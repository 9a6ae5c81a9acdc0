package subnetplan

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Usage says who has the addresses of a subnet, and who requests them.
type Usage struct {
	// Taken holds the addresses that are leased or pinned.
	Taken Set
	// Foreign lists the pods that appear to have an address from another IPAM.
	Foreign []holder.Evidence

	// holders has one element for each taken address whose holder is known, in the order of the addresses.
	holders []heldAddress
	// requests is ordered by rank.
	requests []Request
	// unusable holds the addresses that no new pod can get: reserved addresses, and those of nodes and external
	// hosts. ofHosts holds only the last two kinds.
	unusable, ofHosts Set
	// stranded holds the unpinned addresses that a node leases which is gone or does not answer.
	stranded Set
	// assignedFrom holds, for each pool's name, the addresses that their holders have from that pool.
	assignedFrom map[string]Set
}

// heldAddress is an address with its holder, and with the holder's endpoint. That is empty if there is none.
type heldAddress struct {
	holder.Evidence
	endpoint *holder.Endpoint
}

// Records are the objects that show the use of addresses. They may include objects of other subnets.
type Records struct {
	Blocks    []*ipblock.Object
	Endpoints []*holder.Endpoint
	Reserved  []*v2beta1.SpiderReservedIP
	// Nodes has at least the Nodes that have or lease an address of the subnet. It is nil if they are unknown.
	Nodes []*corev1.Node
	// Restored and Foreign come from pods.
	Restored []*RestoredPod
	Foreign  []holder.Evidence
}

// Usage returns the use of the addresses in the records.
func (r *Records) Usage() Usage {
	var taken, ofHosts, stranded []netipx.IPRange
	reports := map[string]bool{}
	for _, node := range r.Nodes {
		reports[string(node.UID)] = cluster.IsKubeletReporting(node)
		for _, a := range node.Status.Addresses {
			if addr, err := netip.ParseAddr(a.Address); err == nil {
				ofHosts = append(ofHosts, single(addr))
			}
		}
	}
	for _, b := range r.Blocks {
		taken = append(taken, TakenIn(b)...)
		for _, l := range b.Block.Leases {
			if !reports[l.Node.UID] && r.Nodes != nil {
				stranded = append(stranded, addressesAt(&b.Block, l.Addrs&^b.Block.Pinned())...)
			}
		}
	}
	endpoints, none := map[string]*holder.Endpoint{}, &holder.Endpoint{}
	for _, e := range r.Endpoints {
		endpoints[e.Record.Namespace+"/"+e.Record.Pod] = e
	}
	u := Usage{Taken: Union(taken), Foreign: r.Foreign, requests: r.requests(), stranded: Union(stranded), assignedFrom: map[string]Set{}}
	for addr, h := range holder.Find(holder.ClusterObjects{Blocks: r.Blocks, Endpoints: r.Endpoints}, holder.PolicyForInventory()).Holders() {
		if !u.Taken.Contains(addr) {
			continue // An endpoint may outlast its lease.
		}
		u.holders = append(u.holders, heldAddress{h, cmp.Or(endpoints[h.HolderName()], none)})
		if h.Holder.EndsWithLease() {
			ofHosts = append(ofHosts, single(h.Addr))
		}
		u.assignedFrom[h.Pool] = append(u.assignedFrom[h.Pool], single(h.Addr))
	}
	for pool, addrs := range u.assignedFrom {
		u.assignedFrom[pool] = Union(addrs)
	}
	u.unusable, u.ofHosts = Union(ReservedBy(r.Reserved), ofHosts), Union(ofHosts)
	return u
}

// heldIn returns the addresses of a set whose holders match.
func (u *Usage) heldIn(addrs Set, matches func(*heldAddress) bool) Set {
	var held []netipx.IPRange
	for _, r := range addrs {
		i, _ := slices.BinarySearchFunc(u.holders, r.From(), func(h heldAddress, from netip.Addr) int { return h.Addr.Compare(from) })
		for ; i < len(u.holders) && r.Contains(u.holders[i].Addr); i++ {
			if matches(&u.holders[i]) {
				held = append(held, single(u.holders[i].Addr))
			}
		}
	}
	return Union(held)
}

// isOwn reports whether the holder of an address belongs to the pool's application. The holder's name counts only
// if no endpoint names its pool or its owner.
func (p *pool) isOwn(h *heldAddress) bool {
	id, e := p.key.Application, &h.endpoint.Record
	switch kind := ownerKindOf(e); {
	case h.Holder.Namespace != id.Namespace || h.Holder.EndsWithLease() || h.Holder.Kind == lease.HolderSeveralPods:
		return false
	case p.stored != nil && h.Pool == p.stored.Name:
		return true
	case cluster.AwaitsFirstPod(e) && !p.isFor(h.Holder.Interface):
		return false
	case h.Holder.Kind == lease.HolderIPAMClaim:
		return id.Kind == identity.KindMachine && strings.HasPrefix(h.Holder.Name, id.Name+".")
	case kind != "" && kind != id.Kind:
		return false
	case e.OwnerKind == id.Kind && e.OwnerName != "":
		return application.NewID("", id.Kind, id.Namespace, e.OwnerName).Name == id.Name
	}
	return slices.Contains(application.OwnerNames(id.Kind, h.Holder.Name), id.Name)
}

// isFor reports whether the pool serves an interface of a pod. A virtual machine has its own names for them.
func (p *pool) isFor(ifname string) bool {
	isOfMachine := p.key.Application.Kind == identity.KindMachine && ifname == selection.KubeVirtInterfaceName(p.key.Interface)
	return ifname == p.key.Interface || isOfMachine
}

// ownerKindOf returns the kind of the owner of an endpoint's pod. An orphan counts as its StatefulSet's.
func ownerKindOf(e *lease.Endpoint) string {
	if e.Sticky && e.OwnerKind == identity.OwnerKindOfBarePod {
		return "StatefulSet"
	}
	return e.OwnerKind
}

func isRetained(h *heldAddress) bool { return identity.RetentionAnnotationsOf(h.endpoint).Since != "" }

// TakenIn returns the addresses of a block that are leased or pinned. All addresses of an invalid block count.
func TakenIn(b *ipblock.Object) Set {
	if b.Err == nil {
		return Union(addressesAt(&b.Block, b.Taken()))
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
