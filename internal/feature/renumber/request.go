// Package renumber describes the requests of `kubectl holdfast renumber`. A request says that a pod's name or a
// virtual machine is to give up one address at its next start.
//
// A request is an annotation of a SpiderIPPool, normally the pool of the address. Only administrators can write
// pools, and every agent caches them, so a request costs no pod start a read.
//
// A request names the old address, and so has no further effect once that address is replaced. No agent has to
// mark it as done. The controller removes it when the address has lost its pin.
package renumber

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// AnnotationPrefix begins the key of each request. The old address follows it.
const AnnotationPrefix = "renumber.holdfast.dev/"

// Request asks for the replacement of one pinned address.
type Request struct {
	// Address is the address to replace. It is stored in the annotation's key.
	Address netip.Addr `json:"-"`
	// StoredIn is the name of the pool that has the annotation.
	StoredIn string `json:"-"`
	// Namespace, Name and Kind identify the holder of the address. Kind is empty for a pod's name.
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Kind      string `json:"kind,omitempty"`
	// Interface and Network say where the address was in use at the time of the request.
	Interface string `json:"interface"`
	Network   string `json:"network,omitempty"`
	// RunningPodUID identifies the pod that had the address at the time of the request. That pod keeps it.
	RunningPodUID string `json:"runningPodUID,omitempty"`
	// Pool is the pool of the new address. If it is empty, the next pod's own pools apply.
	Pool string `json:"pool,omitempty"`
}

// Identity returns the holder of the address, as the address's pin names it.
func (r *Request) Identity() lease.Identity {
	return lease.Identity{Namespace: r.Namespace, Pod: r.Name, Interface: r.Interface, Kind: r.Kind}
}

// IsPending reports whether the address is still pinned to its holder. b is the block of the address.
func (r *Request) IsPending(b *lease.Block) bool {
	pin, ok := b.PinAt(r.Address)
	return ok && pin.Identity.Same(r.Identity())
}

// Key returns the key of the request's annotation. A key cannot contain colons, so an IPv6 address is written
// in full, with hyphens.
func (r *Request) Key() string {
	return AnnotationPrefix + strings.ReplaceAll(r.Address.StringExpanded(), ":", "-")
}

// Value returns the value of the request's annotation.
func (r *Request) Value() string {
	text, _ := json.Marshal(r) // Marshaling strings cannot fail.
	return string(text)
}

// Describe tells a user what the request will do.
func (r *Request) Describe() string {
	if r.Pool == "" {
		return "to be replaced at the next restart"
	}
	return "to be replaced by an address of pool " + r.Pool + " at the next restart"
}

// RequestsIn returns the requests that a pool stores, sorted by address. It skips annotations that
// `kubectl holdfast renumber` cannot have written.
func RequestsIn(pool *v2beta1.SpiderIPPool) (requests []Request) {
	for key, value := range pool.Annotations {
		text, ok := strings.CutPrefix(key, AnnotationPrefix)
		if !ok {
			continue
		}
		addr, err := netip.ParseAddr(strings.ReplaceAll(text, "-", ":"))
		r := Request{Address: addr, StoredIn: pool.Name}
		if err == nil && r.Key() == key && json.Unmarshal([]byte(value), &r) == nil {
			requests = append(requests, r)
		}
	}
	slices.SortFunc(requests, func(x, y Request) int { return x.Address.Compare(y.Address) })
	return requests
}

// Replace is the [selection.Replacer] of the requests in the pools.
func Replace(in *selection.Input, kept []netip.Addr) (n selection.Renumbering) {
	pod := in.Decoded
	if pod.IsMigrationTarget { // A migrating guest cannot change its address.
		return n
	}
	for _, pool := range in.Pools.List() {
		for _, r := range RequestsIn(pool) {
			isForPod := r.Namespace == pod.Object.Namespace && r.Name == pod.Identity.Name && r.Kind == pod.Identity.Kind
			if isForPod && slices.Contains(kept, r.Address) && !slices.Contains(n.Refused, r.Address) {
				n.Refused = append(n.Refused, r.Address)
				n.OverridePool(r.Address, r.Pool)
			}
		}
	}
	return n
}
