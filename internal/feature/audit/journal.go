package audit

import (
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// checkPodAddressesAssigned checks that the journal of a pod's node assigns each of the pod's addresses to
// that pod.
func checkPodAddressesAssigned(v *indexedSnapshot, report reportViolationFunc) {
	for _, n := range v.Hosts {
		if n.Journal == nil {
			continue // checkAllRecordsReadable reports the missing journal.
		}
		for j := range n.Namespaces {
			ns := v.withOnlyHoldfastAddresses(&n.Namespaces[j])
			for _, a := range ns.Addresses {
				addr := a.Prefix.Addr()
				i := slices.IndexFunc(n.Journal, func(e lessee.Entry) bool { return e.Addr == addr })
				if i < 0 && v.isKeptFromBeforeTakeover(addr, ns, n.UID) {
					continue
				}
				if i < 0 {
					report("%s has %s on %s, and the agent of %s has no record of it", ns.displayName(), addr, a.Interface, n.Name)
				} else if e := &n.Journal[i]; e.State != lessee.Assigned {
					report("%s has %s on %s, and the agent of %s says it is %s", ns.displayName(), addr, a.Interface, n.Name, e.State)
				} else if e.Owner.PodUID != ns.PodUID || e.Owner.Interface != a.Interface || entryNamesDifferentSandbox(e, ns) {
					report("%s has %s on %s (pod %s, sandbox %s), and the agent of %s says it is assigned to %s/%s %s (pod %s, sandbox %s)",
						ns.displayName(), addr, a.Interface, ns.PodUID, ns.Sandbox, n.Name, e.Namespace, e.PodName(), e.Owner.Interface, e.Owner.PodUID, e.Container)
				}
			}
		}
	}
}

// isKeptFromBeforeTakeover reports whether an address is pinned to the name or the virtual machine of the pod that has it,
// and waits for a lease. That is how a survey leaves an address that another IPAM has assigned: it gets a journal entry
// with the next sandbox, and nobody else can get it. The target of a machine's migration is such a sandbox.
func (v *indexedSnapshot) isKeptFromBeforeTakeover(addr netip.Addr, ns *NetworkNamespace, nodeUID string) bool {
	pin, isPinned := v.pins[addr]
	p := v.podOf(ns)
	if !isPinned || p == nil || pin.Holder().Key() != addressOwnerOf(p) || pin.Holder().IsObject() != (machineOf(p) != "") {
		return false
	}
	lessee, isLeased := v.BlockOf(addr).LesseeOf(addr)
	return !isLeased || machineOf(p) != "" && lessee.UID != nodeUID
}

// entryNamesDifferentSandbox reports whether the journal entry and the network namespace belong to different pod
// sandboxes. It returns false if the sandbox of either is unknown.
func entryNamesDifferentSandbox(e *lessee.Entry, ns *NetworkNamespace) bool {
	return e.Container != ns.Sandbox && !ns.FromStatus && !isEntryForDRANETNIC(e)
}

// checkNoAddressLeaked reports leaked addresses, which a journal assigns but no pod has.
func checkNoAddressLeaked(v *indexedSnapshot, report reportViolationFunc) {
	for _, n := range v.Hosts {
		for e := range n.assignedJournalEntries {
			if !n.podHasAssignedAddress(e) {
				report("the agent of %s assigns %s to %s/%s (sandbox %s), where it was not seen", n.Name, e.Addr, e.Namespace, e.PodName(), e.Container)
			}
		}
	}
}

func (n *Host) podHasAssignedAddress(e *lessee.Entry) bool {
	for _, ns := range n.Namespaces {
		if ns.FromStatus && ns.PodUID == e.Owner.PodUID {
			return true // The pod's status may not list the address yet.
		}
		for _, a := range ns.Addresses {
			sameInterface := a.Interface == e.Owner.Interface && ns.Sandbox == e.Container
			nicOfSamePod := isEntryForDRANETNIC(e) && ns.PodUID == e.Owner.PodUID
			if a.Prefix.Addr() == e.Addr && (sameInterface || nicOfSamePod) {
				return true
			}
		}
	}
	return false
}

// checkJournalAddressesAreLeased checks that a node leases every address in its journal. Otherwise the node's
// agent could assign an address that a pod on another node has.
func checkJournalAddressesAreLeased(v *indexedSnapshot, report reportViolationFunc) {
	for _, n := range v.Hosts {
		for _, e := range n.Journal {
			if e.Moved {
				continue // The address has followed its StatefulSet pod or virtual machine to another node.
			}
			if lessee, _ := v.BlockOf(e.Addr).LesseeOf(e.Addr); lessee.UID != n.UID {
				report("the agent of %s says that %s is %s, and its IPBlock gives it to %s", n.Name, e.Addr, e.State, v.describeLessee(lessee.UID))
			}
		}
	}
}

func (v *indexedSnapshot) describeLessee(uid string) string {
	switch {
	case uid == "":
		return "no node"
	case v.hosts[uid] == nil:
		return "a node that does not exist (UID " + uid + ")"
	}
	return v.hosts[uid].Name
}

// checkLeasingNodesExist reports leases of nodes that no longer exist, because no pod can get those addresses.
func checkLeasingNodesExist(v *indexedSnapshot, report reportViolationFunc) {
	for _, b := range v.Blocks {
		for _, l := range b.Leases {
			if n := v.hosts[l.Node.UID]; n == nil || n.Name != l.Node.Name {
				report("IPBlock %s gives %d addresses to %s (UID %s), and there is no such node", lease.Name(b.Prefix()), l.Addrs.Len(), l.Node.Name, l.Node.UID)
			}
		}
	}
}
