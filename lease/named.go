package lease

import (
	"net/netip"
	"slices"
)

// A workload can name addresses for pods that do not exist yet. Its block then says so, and no node picks such an
// address for another pod. That record stands beside lease and pin, and changes neither: it decides who may ask for
// the address next, and never who has it. So it stays while the pods and their pins come and go.

// Workload is an object whose pods ask for static addresses, such as a StatefulSet or a Deployment.
type Workload struct{ Kind, Namespace, Name string }

// String returns a text like "StatefulSet shop/db".
func (w Workload) String() string { return w.Holder().String() }

// Holder returns the workload as the holder of an address that no pod has.
func (w Workload) Holder() Holder {
	return Holder{Kind: HolderWorkload, ObjectKind: w.Kind, Namespace: w.Namespace, Name: w.Name}
}

// IsAmong reports whether the list has the workload. An element without a name stands for all workloads of its kind
// and namespace.
func (w Workload) IsAmong(list []Workload) bool {
	return slices.Contains(list, w) || slices.Contains(list, Workload{Kind: w.Kind, Namespace: w.Namespace})
}

// Naming keeps an address for the pods of the workload that names it.
type Naming struct {
	Addr     netip.Addr
	Workload Workload
}

// NamedBy returns the workload for which an address is kept.
func (b *Block) NamedBy(addr netip.Addr) (Workload, bool) {
	for _, n := range b.Namings {
		if n.Addr == addr {
			return n.Workload, true
		}
	}
	return Workload{}, false
}

// NamedInOtherNamespace is [Block.NamedBy] for the workloads of all namespaces but one.
func (b *Block) NamedInOtherNamespace(addr netip.Addr, namespace string) (Workload, bool) {
	w, ok := b.NamedBy(addr)
	return w, ok && w.Namespace != namespace
}

// Named returns the addresses that are kept for workloads.
func (b *Block) Named() (s Set) {
	for _, n := range b.Namings {
		s |= SetOf(n.Addr)
	}
	return s
}
