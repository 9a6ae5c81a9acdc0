// Package holder tells which pod or machine has an address, by the records of the API server. A record that
// names an address gives rise to a [Claim]: the pin in a block, the endpoint of a pod or of an identity, the
// status of a pod. A [Table] has the claims on each address in one order of precedence ([Compare]). The records
// may come from caches or from quorum reads.
//
// The journal of the node that leases an address knows better than all of them. Where it is lost, it is
// rebuilt from such claims ([Journal]).
package holder

import (
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Claim is a claim on an address.
type Claim struct {
	Addr netip.Addr
	// By is the identity that has the claim, a single pod ([lease.KindPod]), an external host
	// or a node.
	By lease.Identity
	// Unknown is why the claimant is not known, empty if it is.
	Unknown string
	// PodUID and Node are those of the pod, empty if they are not known.
	PodUID, Node string
	// Detail is that of an endpoint, nil without one, and Pool the pool in it.
	Detail json.RawMessage
	Pool   string
	// Kept is set if the claim may outlast the StatefulSet of its pod.
	Kept bool

	// Pinned is set if a block has the address pinned to the identity.
	Pinned bool
	// Over is set if the pod has ended, or is not there.
	Over bool
	// Told is set if the status of the pod names the address, and the pod has a sandbox.
	Told bool
	// Hearsay is set if only an annotation of the pod names the address. The pod's owner can write that.
	Hearsay bool
	// Version is that of the endpoint, empty without one.
	Version string
}

// String returns the claimant for a message.
func (c *Claim) String() string {
	if machine, ok := c.By.Foreign(); ok {
		return machine.String()
	}
	switch {
	case c.Unknown != "":
		return "unknown: " + c.Unknown
	case ipamclaim.IsHolder(c.By):
		return "IPAMClaim " + c.Name()
	case c.By.Kind == lease.KindNode:
		return "node " + c.By.Pod
	}
	return "pod " + c.Name()
}

// Name returns namespace/name of the pod, or of the object that the identity is named after.
func (c *Claim) Name() string { return c.By.Namespace + "/" + c.By.Pod }

// Compare orders claims on one address. The first one has it:
//
//  1. A pinned address goes to its identity only.
//  2. A record that no tenant can write counts for more than one that a tenant can.
//  3. A pod that goes on has the address, and not one that has ended.
//  4. A pod has the address that its status names, once it has a sandbox.
//  5. The endpoint that was written last is right. Each of them may name an address after it was released.
func Compare(x, y Claim) int {
	return cmp.Or(
		-falseFirst(x.Pinned, y.Pinned),
		falseFirst(x.Hearsay, y.Hearsay),
		falseFirst(x.Over, y.Over),
		-falseFirst(x.Told, y.Told),
		-falseFirst(lease.Newer(x.Version, y.Version), lease.Newer(y.Version, x.Version)),
		cmp.Compare(x.Name(), y.Name()))
}

func falseFirst(x, y bool) int {
	switch {
	case x == y:
		return 0
	case y:
		return -1
	}
	return 1
}

// OfBlock returns the claims by the pins of a block.
func OfBlock(b *lease.Block) []Claim {
	all := make([]Claim, 0, len(b.Pins))
	for _, p := range b.Pins {
		waits := ipamclaim.IsHolder(p.Identity) // a pod that has the address goes first
		all = append(all, Claim{Addr: p.Addr, By: p.Identity, Pinned: !waits, Over: waits})
	}
	return all
}

// OfEndpoint returns the claims by an endpoint.
func OfEndpoint(e *lease.Endpoint) []Claim {
	all := make([]Claim, 0, len(e.Addresses))
	for _, a := range e.Addresses {
		c := Claim{
			Addr: a.Addr, By: identity.OfEndpoint(e, a.Interface), PodUID: e.PodUID, Node: e.Node, Version: e.Version,
			Detail: a.Detail, Kept: e.RetainedAfter != "" || e.EndsWith != lease.Reference{},
		}
		if !e.Sticky {
			c.By.Kind = lease.KindPod
		}
		if detail, err := cluster.DecodeDetail(a.Detail); err == nil {
			c.Pool = detail.Pool
		}
		all = append(all, c)
	}
	return all
}

// Table has the claims on addresses.
type Table struct{ of map[netip.Addr][]Claim }

// Add adds claims. Two claims of one pod on an address are one.
func (t *Table) Add(claims ...Claim) {
	if t.of == nil {
		t.of = map[netip.Addr][]Claim{}
	}
	for _, c := range claims {
		known := t.of[c.Addr]
		if i := slices.IndexFunc(known, c.isOf); i >= 0 {
			known[i].join(&c)
		} else {
			t.of[c.Addr] = append(known, c)
		}
	}
}

// isOf reports whether both claims are those of one pod or identity. The pod of a virtual machine has
// another name than its identity.
func (c *Claim) isOf(other Claim) bool {
	return c.Name() == other.Name() || c.PodUID != "" && c.PodUID == other.PodUID
}

// join adds the evidence of another claim of the same pod. An identity outlasts its pod.
func (c *Claim) join(other *Claim) {
	if !c.By.Lasts() && other.By.Lasts() {
		c.By = other.By
	}
	if lease.Newer(other.Version, c.Version) {
		c.Detail, c.Pool, c.Version = other.Detail, other.Pool, other.Version
	}
	c.PodUID, c.Node = cmp.Or(c.PodUID, other.PodUID), cmp.Or(c.Node, other.Node)
	c.Kept, c.Pinned, c.Told = c.Kept || other.Kept, c.Pinned || other.Pinned, c.Told || other.Told
	c.Hearsay = c.Hearsay && other.Hearsay
	c.Over = c.Over && other.Over // an earlier pod of the name has ended
}

// Holder returns the claim that has an address, ok only if there is one.
func (t *Table) Holder(addr netip.Addr) (c Claim, ok bool) {
	if len(t.of[addr]) == 0 {
		return c, false
	}
	return slices.MinFunc(t.of[addr], Compare), true
}

// Of returns all claims on an address, in their order of precedence.
func (t *Table) Of(addr netip.Addr) []Claim {
	return slices.SortedFunc(slices.Values(t.of[addr]), Compare)
}

// Holders returns each claimed address with the claim that has it, in the order of the addresses.
func (t *Table) Holders() iter.Seq2[netip.Addr, Claim] {
	return func(yield func(netip.Addr, Claim) bool) {
		for _, addr := range slices.SortedFunc(maps.Keys(t.of), netip.Addr.Compare) {
			if c, _ := t.Holder(addr); !yield(addr, c) {
				return
			}
		}
	}
}

// Few returns the first names of a list for a message, and how many more there are.
func Few(names []string, shown int) string {
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
}
