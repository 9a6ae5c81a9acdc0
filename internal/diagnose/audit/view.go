package audit

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/lease"
)

// indexedSnapshot is a Snapshot with indexes, in which the consistency checks look up objects.
type indexedSnapshot struct {
	Snapshot
	nodes           map[string]*Node // The key is the node's UID.
	pods            map[string]*Pod  // The key is "namespace/name".
	statefulSets    map[string]*StatefulSet
	endpoints       map[string]*Endpoint // The key is "namespace/name".
	pools           map[string]*Pool
	lesseeUIDs      map[netip.Addr]string // The value is the UID of the node that leases the address.
	pins            map[netip.Addr]Pin
	otherIPAMPins   map[netip.Addr]Pin
	runningMachines map[string]bool       // The keys are the virtual machines that have a pod.
	nicInterfaces   map[netip.Addr]string // The value is the journal's name for the DRANET NIC with the address.
}

func newIndexedSnapshot(s Snapshot) *indexedSnapshot {
	v := &indexedSnapshot{
		Snapshot:        s,
		nodes:           map[string]*Node{},
		pods:            map[string]*Pod{},
		statefulSets:    map[string]*StatefulSet{},
		endpoints:       map[string]*Endpoint{},
		pools:           map[string]*Pool{},
		lesseeUIDs:      map[netip.Addr]string{},
		pins:            map[netip.Addr]Pin{},
		otherIPAMPins:   map[netip.Addr]Pin{},
		nicInterfaces:   map[netip.Addr]string{},
		runningMachines: map[string]bool{},
	}
	for i := range s.Nodes {
		v.nodes[s.Nodes[i].UID] = &s.Nodes[i]
		for e := range s.Nodes[i].assignedJournalEntries {
			if isEntryForDRANETNIC(e) {
				v.nicInterfaces[e.Addr] = e.Owner.Interface
			}
		}
	}
	for i := range s.Pods {
		v.pods[s.Pods[i].namespacedName()] = &s.Pods[i]
		if m := s.Pods[i].Machine; m != "" {
			v.runningMachines[s.Pods[i].addressOwnerName()] = true
		}
	}
	for i := range s.StatefulSets {
		v.statefulSets[s.StatefulSets[i].Namespace+"/"+s.StatefulSets[i].Name] = &s.StatefulSets[i]
	}
	for i := range s.Endpoints {
		v.endpoints[s.Endpoints[i].namespacedName()] = &s.Endpoints[i]
	}
	for i := range s.Pools {
		v.pools[s.Pools[i].Name] = &s.Pools[i]
	}
	v.indexBlocks()
	return v
}

func (v *indexedSnapshot) indexBlocks() {
	for _, b := range v.Blocks {
		for _, l := range b.Leases {
			for _, a := range l.Addrs {
				v.lesseeUIDs[a] = l.NodeUID
			}
		}
		for _, p := range b.Pins {
			v.pins[p.Addr] = p
		}
		for _, p := range b.OtherIPAMPins {
			v.otherIPAMPins[p.Addr] = p
		}
	}
}

func (p *Pod) namespacedName() string { return p.Namespace + "/" + p.Name }

// addressOwnerName returns the "namespace/name" under which the pod's SpiderEndpoint and pins are stored.
// That is the pod's own name, or the name of the virtual machine that the pod runs.
func (p *Pod) addressOwnerName() string { return p.Namespace + "/" + cmp.Or(p.Machine, p.Name) }

func (e *Endpoint) namespacedName() string { return e.Namespace + "/" + e.Name }
func (n *NetworkNamespace) displayName() string {
	if n.Sandbox == "" && !n.FromStatus {
		return "a namespace without sandbox (" + n.Path + ")"
	}
	return n.Namespace + "/" + n.Pod
}

// podOf returns the pod of a network namespace. It returns nil if the pod is
// gone, or another pod has its name now.
func (v *indexedSnapshot) podOf(n *NetworkNamespace) *Pod {
	p := v.pods[n.Namespace+"/"+n.Pod]
	orphaned := n.Sandbox == "" && !n.FromStatus
	if orphaned || p == nil || p.UID != n.PodUID {
		return nil
	}
	return p
}

// withOnlyHoldfastAddresses returns a copy of a network namespace with only the addresses that Holdfast's agents
// have assigned. A pod's status also lists addresses of networks that Holdfast does not manage.
func (v *indexedSnapshot) withOnlyHoldfastAddresses(n *NetworkNamespace) *NetworkNamespace {
	own := *n
	own.Addresses = slices.DeleteFunc(slices.Clone(n.Addresses), func(a InterfaceAddress) bool {
		if _, fromOtherIPAM := v.otherIPAMPins[a.Prefix.Addr()]; fromOtherIPAM {
			return true
		}
		return n.FromStatus && !v.isInPoolOrLeased(a.Prefix.Addr())
	})
	for i, a := range own.Addresses {
		own.Addresses[i].Interface = cmp.Or(v.nicInterfaces[a.Prefix.Addr()], a.Interface)
	}
	return &own
}

// isEntryForDRANETNIC reports whether the journal entry is for a NIC of DRANET, the network driver for
// Dynamic Resource Allocation. Such an entry has neither a sandbox nor a link name, because DRANET does not
// know them when it requests the address.
func isEntryForDRANETNIC(e *lease.Entry) bool { return strings.HasPrefix(e.Owner.Interface, "dra:") }

// isInPoolOrLeased reports whether a pool offers the address, or a node leases it.
func (v *indexedSnapshot) isInPoolOrLeased(addr netip.Addr) bool {
	_, leased := v.lesseeUIDs[addr]
	return leased || slices.ContainsFunc(v.Pools, func(p Pool) bool { return p.Range.Contains(addr) })
}

// virtualMachineMayExist reports whether the virtual machine exists. It also returns true if virtual machines
// could not be listed, so that their addresses are not wrongly reported as ownerless.
func (v *indexedSnapshot) virtualMachineMayExist(machine string) bool {
	return v.runningMachines[machine] || v.Machines == nil || v.Machines[machine]
}

// isCurrentStatefulSetReplica reports whether the pod's name belongs to a current replica of a StatefulSet.
func (v *indexedSnapshot) isCurrentStatefulSetReplica(namespace, pod string) bool {
	name, ordinal, ok := SplitOrdinal(pod)
	set := v.statefulSets[namespace+"/"+name]
	return ok && set != nil && set.IncludesOrdinal(ordinal)
}

// addressesKeptForPodName reports whether the addresses in a pod's endpoint stay reserved for its name after the pod is gone.
func (v *indexedSnapshot) addressesKeptForPodName(namespace, pod string) bool {
	pin := lease.Pin{Identity: lease.Identity{Namespace: namespace, Pod: pod}}
	f := keep.Facts{Set: &keep.StatefulSet{}, MayBePlacing: true}
	name, _, _ := SplitOrdinal(pod)
	if set := v.statefulSets[namespace+"/"+name]; set != nil {
		f.Set.Start, f.Set.Replicas, f.Set.Retention = int32(set.Start), int32(set.Replicas), set.Retention
	}
	if e := v.endpoints[namespace+"/"+pod]; e != nil {
		f.OwnerWants, f.Endpoint = e.Owned, &lease.Endpoint{RetainedAfter: e.RetainedAfter, Addresses: []lease.EndpointAddress{{Addr: pin.Addr}}}
	}
	return keep.Decide(pin, "", f).Lasts()
}

// SplitOrdinal splits the name of a StatefulSet's pod into the name of the StatefulSet and the
// ordinal.
func SplitOrdinal(pod string) (set string, ordinal int, ok bool) {
	i := strings.LastIndex(pod, "-")
	if i < 1 {
		return "", 0, false
	}
	ordinal, err := strconv.Atoi(pod[i+1:])
	return pod[:i], ordinal, err == nil
}

// IncludesOrdinal reports whether the ordinal is within the StatefulSet's current range of replicas.
func (s *StatefulSet) IncludesOrdinal(ordinal int) bool {
	return s.Start <= ordinal && ordinal < s.Start+s.Replicas
}

// assignedJournalEntries iterates over the entries of the node's journal whose address is assigned to a pod.
func (n *Node) assignedJournalEntries(yield func(*lease.Entry) bool) {
	for i := range n.Journal {
		if n.Journal[i].State == lease.Assigned && !yield(&n.Journal[i]) {
			return
		}
	}
}

func (n *Node) journalEntry(addr netip.Addr) *lease.Entry {
	for i := range n.Journal {
		if n.Journal[i].Addr == addr {
			return &n.Journal[i]
		}
	}
	return nil
}
