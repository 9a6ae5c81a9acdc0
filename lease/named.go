package lease

import (
	"net/netip"
	"slices"
	"strings"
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

// intactNameLength is how much of a long name is sure to remain, both in a Workload and in the names of its pods.
const intactNameLength = 40

// mayInclude reports whether a holder can belong to the workload, judging by its kind and name. An export or a backup
// shows no more than that. Jobs share their addresses, and the pods of a network or an operator can have any name.
func (w Workload) mayInclude(h Holder) bool {
	if h.Namespace != w.Namespace {
		return false
	}
	switch w.Kind {
	case "StatefulSet":
		isPod := h.Kind == HolderPodName || h.Kind == HolderPod
		return isPod && strings.TrimRight(h.Name, "0123456789") == w.Name+"-"
	case "VirtualMachine":
		return h.Kind == HolderMachine && h.Name == w.Name || !h.OutlivesPod()
	case "Deployment", "ReplicaSet", "ReplicationController", "DaemonSet", "Rollout":
		prefix := w.Name + "-"
		return h.Kind == HolderPod && strings.HasPrefix(h.Name, prefix[:min(len(prefix), intactNameLength)])
	case "Job", "CronJob":
		return h.Kind == HolderPod
	}
	return true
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

// NamedByOther is [Block.NamedBy] for the workloads to which a holder cannot belong.
func (b *Block) NamedByOther(addr netip.Addr, h Holder) (Workload, bool) {
	w, ok := b.NamedBy(addr)
	return w, ok && !w.mayInclude(h)
}

// Named returns the addresses that are kept for workloads.
func (b *Block) Named() (s Set) {
	for _, n := range b.Namings {
		s |= SetOf(n.Addr)
	}
	return s
}
