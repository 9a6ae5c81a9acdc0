// Package holder tells which pod or machine has an address, by the records of the API server. A record that
// names an address gives rise to a [Evidence]: the pin in a block, the endpoint of a pod or of an identity, the
// status of a pod. A [Table] has the claims on each address in one order of precedence ([Compare]). The records
// may come from caches or from quorum reads.
//
// The journal of the node that leases an address knows better than all of them. Where it is lost, it is
// rebuilt from such claims ([JournalRebuilder]).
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

// Evidence is a claim on an address.
type Evidence struct {
	Addr netip.Addr
	// Holder is the identity that has the claim, a single pod ([lease.KindPod]), an external host
	// or a node.
	Holder lease.Identity
	// Unknown is why the claimant is not known, empty if it is.
	Unknown string
	// PodUID and Node are those of the pod, empty if they are not known.
	PodUID, Node string
	// Detail is that of an endpoint, nil without one, and Pool the pool in it.
	Detail json.RawMessage
	Pool   string
	// Retained is set if the claim may outlast the StatefulSet of its pod.
	Retained bool

	// Pinned is set if a block has the address pinned to the identity.
	Pinned bool
	// PodEnded is set if the pod has ended, or is not there.
	PodEnded bool
	// InStatus is set if the status of the pod names the address, and the pod has a sandbox.
	InStatus bool
	// Unverified is set if only an annotation of the pod names the address. The pod's owner can write that.
	Unverified bool
	// Version is that of the endpoint, empty without one.
	Version string
}

// String returns the claimant for a message.
func (c *Evidence) String() string {
	if machine, ok := c.Holder.Foreign(); ok {
		return machine.String()
	}
	switch {
	case c.Unknown != "":
		return "unknown: " + c.Unknown
	case ipamclaim.IsHolder(c.Holder):
		return "IPAMClaim " + c.Name()
	case c.Holder.Kind == lease.KindNode:
		return "node " + c.Holder.Pod
	}
	return "pod " + c.Name()
}

// Name returns namespace/name of the pod, or of the object that the identity is named after.
func (c *Evidence) Name() string { return c.Holder.Namespace + "/" + c.Holder.Pod }

// Compare orders claims on one address. The first one has it:
//
//  1. A pinned address goes to its identity only.
//  2. A record that no tenant can write counts for more than one that a tenant can.
//  3. A pod that goes on has the address, and not one that has ended.
//  4. A pod has the address that its status names, once it has a sandbox.
//  5. The endpoint that was written last is right. Each of them may name an address after it was released.
func Compare(x, y Evidence) int {
	return cmp.Or(
		-falseFirst(x.Pinned, y.Pinned),
		falseFirst(x.Unverified, y.Unverified),
		falseFirst(x.PodEnded, y.PodEnded),
		-falseFirst(x.InStatus, y.InStatus),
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
func OfBlock(b *lease.Block) []Evidence {
	all := make([]Evidence, 0, len(b.Pins))
	for _, p := range b.Pins {
		waits := ipamclaim.IsHolder(p.Identity) // a pod that has the address goes first
		all = append(all, Evidence{Addr: p.Addr, Holder: p.Identity, Pinned: !waits, PodEnded: waits})
	}
	return all
}

// OfEndpoint returns the claims by an endpoint.
func OfEndpoint(e *lease.Endpoint) []Evidence {
	all := make([]Evidence, 0, len(e.Addresses))
	for _, a := range e.Addresses {
		c := Evidence{
			Addr: a.Addr, Holder: identity.OfEndpoint(e, a.Interface), PodUID: e.PodUID, Node: e.Node, Version: e.Version,
			Detail: a.Detail, Retained: e.RetainedAfter != "" || e.EndsWith != lease.Reference{},
		}
		if !e.Sticky {
			c.Holder.Kind = lease.KindPod
		}
		if detail, err := cluster.DecodeDetail(a.Detail); err == nil {
			c.Pool = detail.Pool
		}
		all = append(all, c)
	}
	return all
}

// Table has the claims on addresses.
type Table struct{ of map[netip.Addr][]Evidence }

// Add adds claims. Two claims of one pod on an address are one.
func (t *Table) Add(claims ...Evidence) {
	if t.of == nil {
		t.of = map[netip.Addr][]Evidence{}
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
func (c *Evidence) isOf(other Evidence) bool {
	return c.Name() == other.Name() || c.PodUID != "" && c.PodUID == other.PodUID
}

// join adds the evidence of another claim of the same pod. An identity outlasts its pod.
func (c *Evidence) join(other *Evidence) {
	if !c.Holder.Lasts() && other.Holder.Lasts() {
		c.Holder = other.Holder
	}
	if lease.Newer(other.Version, c.Version) {
		c.Detail, c.Pool, c.Version = other.Detail, other.Pool, other.Version
	}
	c.PodUID, c.Node = cmp.Or(c.PodUID, other.PodUID), cmp.Or(c.Node, other.Node)
	c.Retained, c.Pinned, c.InStatus = c.Retained || other.Retained, c.Pinned || other.Pinned, c.InStatus || other.InStatus
	c.Unverified = c.Unverified && other.Unverified
	c.PodEnded = c.PodEnded && other.PodEnded // an earlier pod of the name has ended
}

// Holder returns the claim that has an address, ok only if there is one.
func (t *Table) Holder(addr netip.Addr) (c Evidence, ok bool) {
	if len(t.of[addr]) == 0 {
		return c, false
	}
	return slices.MinFunc(t.of[addr], Compare), true
}

// Ranked returns all claims on an address, in their order of precedence.
func (t *Table) Ranked(addr netip.Addr) []Evidence {
	return slices.SortedFunc(slices.Values(t.of[addr]), Compare)
}

// Holders returns each claimed address with the claim that has it, in the order of the addresses.
func (t *Table) Holders() iter.Seq2[netip.Addr, Evidence] {
	return func(yield func(netip.Addr, Evidence) bool) {
		for _, addr := range slices.SortedFunc(maps.Keys(t.of), netip.Addr.Compare) {
			if c, _ := t.Holder(addr); !yield(addr, c) {
				return
			}
		}
	}
}

// Abbreviate returns the first names of a list for a message, and how many more there are.
func Abbreviate(names []string, shown int) string {
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
}
