package lessee

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"slices"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Request says which interface of which pod asks for addresses.
type Request struct {
	Owner Owner
	// Container is the sandbox. It is empty in an early round, which comes before the pod's ADD (ahead.go).
	Container string
	// Netns is the path at which the caller sees the sandbox's network namespace, or empty if the caller
	// cannot see it. The journal stores the path for the caller ([Entry.Netns]).
	Netns     string
	Namespace string
	Pod       string
	Network   string
	// Sticky is set if the pod's addresses are pinned and outlive it, as for a StatefulSet's pod. OwnerKind
	// and OwnerName are then written to the SpiderEndpoint.
	Sticky bool
	// Kind is the kind of object that owns the addresses, such as a virtual machine ([lease.Identity]). If Kind is
	// set, Pod holds the object's name and Bearer holds the pod's name.
	Kind      string
	Bearer    string
	OwnerKind string
	OwnerName string
	// EndsWith is the object whose deletion ends the SpiderEndpoint. It is written to [lease.Endpoint.EndsWith].
	EndsWith lease.Reference
	// AfterConflict is set if an earlier round for this request has failed with [lease.ErrConflict].
	AfterConflict bool
}

// Identity returns the holder to which the request's addresses are pinned, if it is Sticky.
func (r *Request) Identity() lease.Identity {
	return lease.Identity{Namespace: r.Namespace, Pod: r.Pod, Interface: r.Owner.Interface, Kind: r.Kind}
}

// IsEarly reports whether the request comes before the pod's ADD.
func (r *Request) IsEarly() bool { return r.Container == "" }

// Plan is the caller's decision about a request. For each IP family, the interface gets the first that works of Kept,
// Chosen, a former address of its identity, and any free address of the pools in their order.
type Plan struct {
	// Kept is the ranking of the round's holdings ([lease.Holdings.Rank]).
	Kept []lease.Candidate
	// Chosen are the addresses that the pod asks for, at most one per IP family. Each is in one of the
	// pools of its family. While such an address is taken, the round fails with [*TakenError]. A pod that
	// has another pinned address keeps that address, unless OnlyChosen is set.
	Chosen     []netip.Addr
	OnlyChosen bool
	// HeldFor is the owner, such as an IPAMClaim, to which the chosen addresses may be pinned for this pod
	// and its successors. Its Kind is [lease.KindPod]. The zero value stands for the pod itself.
	HeldFor lease.Identity
	// Workloads are those that the pod belongs to. It may have a chosen address that one of them names.
	Workloads []lease.Workload
	// Families has the pools of each IP family, and Unserved the families that only a kept address can serve. If both
	// are empty, the interface gets its kept addresses of all families.
	Families [][]Pool
	Unserved []Unserved
	// PlaceAhead lets an early round pin new addresses, if none is pinned for the pod yet. Set it only if the pod's ADD
	// will ask for these pools.
	PlaceAhead bool
}

// Unserved is an IP family in which an interface needs an address, and can get no new one.
type Unserved struct {
	IPv6 bool
	// Err is the error of the round if no address of the family is kept.
	Err error
}

// allFamilies returns the families with pools, and an empty pool for each unserved one.
func (p *Plan) allFamilies() [][]Pool {
	all := slices.Clip(p.Families)
	for _, u := range p.Unserved {
		all = append(all, []Pool{{IPv6: u.IPv6, Ranges: &netipx.IPSet{}, unserved: u.Err}})
	}
	return all
}

// Pools returns the pools of all IP families.
func (p *Plan) Pools() []Pool { return slices.Concat(p.Families...) }

// listed returns the decision about an address of the endpoint.
func (p *Plan) listed(addr netip.Addr) lease.Candidate {
	return p.candidate(func(c lease.Candidate) bool { return c.Addr == addr && c.Source == lease.FromEndpoint })
}

// journaled returns the decision about an entry of the journal.
func (p *Plan) journaled(addr netip.Addr) lease.Candidate {
	return p.candidate(func(c lease.Candidate) bool { return c.Addr == addr && c.Source != lease.FromEndpoint })
}

// candidate returns the first candidate that is wanted, or else one that does not match.
func (p *Plan) candidate(isWanted func(lease.Candidate) bool) lease.Candidate {
	if i := slices.IndexFunc(p.Kept, isWanted); i >= 0 {
		return p.Kept[i]
	}
	return lease.Candidate{}
}

// renewed returns the detail with which a new sandbox gets an address.
func (p *Plan) renewed(addr netip.Addr, stored json.RawMessage) json.RawMessage {
	if c := p.candidate(func(c lease.Candidate) bool { return c.Addr == addr && bytes.Equal(c.Detail, stored) }); c.Renewed != nil {
		return c.Renewed
	}
	return stored
}

// Pool is the part of an address pool's configuration and state that the protocol needs.
type Pool struct {
	Name string
	// IPv6 is set for an IPv6 pool, and unset for an IPv4 pool.
	IPv6 bool
	// Ranges are the addresses that may be assigned. The set is empty if all addresses of the pool are
	// reserved.
	Ranges *netipx.IPSet
	// Plenty is how many addresses the node leases at once even if fewer pods are waiting: a whole block if
	// the pool has many addresses left, and 0 if it has few.
	Plenty int
	// LeasedOut is set if every address of the pool is reported to be leased to some node. That report may be
	// stale. The node leases nothing from this pool while a later pool of the request has addresses.
	LeasedOut bool
	// Unsurveyed is set until it is known which addresses of the pool pods had before any node leased them.
	// Until then the node leases no address of the pool, and pins none to a new StatefulSet pod or virtual
	// machine ([ErrUnsurveyed]).
	Unsurveyed bool
	// Detail encodes the pool, gateway and routes to store with an address of this pool ([Entry.Detail]).
	Detail func(netip.Addr) json.RawMessage

	// unserved is set in the empty pool that stands for an element of [Plan.Unserved].
	unserved error
}

// anyPoolContains reports whether one of the pools has the address.
func anyPoolContains(pools []Pool, addr netip.Addr) bool {
	return slices.ContainsFunc(pools, func(p Pool) bool { return p.Ranges.Contains(addr) })
}

func isFamilyOfPools(pools []Pool, addr netip.Addr) bool {
	return len(pools) > 0 && pools[0].IPv6 == addr.Is6()
}

// hasFamilyOf reports whether an address is of one of the IP families.
func hasFamilyOf(families [][]Pool, addr netip.Addr) bool {
	return slices.ContainsFunc(families, func(pools []Pool) bool { return isFamilyOfPools(pools, addr) })
}

// bothFamilies stands for IPv4 and IPv6 in a search for kept addresses, which needs no pool.
func bothFamilies() [][]Pool { return [][]Pool{{{}}, {{IPv6: true}}} }
