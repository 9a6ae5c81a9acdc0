package audit

import (
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// checkAllRecordsReadable reports every record that could not be read, because the other rules find nothing wrong
// with a missing record.
func checkAllRecordsReadable(v *indexedSnapshot, report reportViolationFunc) {
	for _, what := range v.Unseen {
		report("%s", what)
	}
	if len(v.Nodes) == 0 {
		report("no node was seen")
	}
	seen := map[string]bool{}
	for i := range v.Nodes {
		n := &v.Nodes[i]
		if n.Namespaces == nil {
			report("node %s: its network namespaces were not seen", n.Name)
		}
		if n.Journal == nil {
			report("node %s: its journal was not seen", n.Name)
		}
		for j := range n.Namespaces {
			ns := &n.Namespaces[j]
			addressesSeen := ns.FromStatus || len(ns.Addresses) > 0
			if p := v.podOf(ns); p != nil && addressesSeen {
				seen[p.UID] = true
			}
		}
	}
	for i := range v.Pods {
		if p := &v.Pods[i]; p.Running && !p.HostNetwork && !seen[p.UID] {
			report("%s runs on %s, but no address was seen in a network namespace of it", p.namespacedName(), p.Node)
		}
	}
}

// checkOnePodPerAddress checks Holdfast's first promise: two pods never have the same address.
func checkOnePodPerAddress(v *indexedSnapshot, report reportViolationFunc) {
	holders := map[netip.Addr][]string{}
	machines := map[netip.Addr]map[string]bool{}
	for i := range v.Nodes {
		n := &v.Nodes[i]
		for j := range n.Namespaces {
			ns := &n.Namespaces[j]
			if ns.FromStatus {
				ns = v.withOnlyHoldfastAddresses(ns)
			}
			for _, a := range ns.Addresses {
				holder := ns.displayName() + " " + a.Interface + " on " + n.Name
				if ns.Sandbox != "" {
					holder += " (sandbox " + ns.Sandbox + ")"
				}
				addr := a.Prefix.Addr()
				holders[addr] = append(holders[addr], holder)
				if machines[addr] == nil {
					machines[addr] = map[string]bool{}
				}
				machines[addr][v.virtualMachineInNetns(ns)] = true
			}
		}
	}
	for addr, h := range holders {
		migrates := len(machines[addr]) == 1 && !machines[addr][""] // Both pods run the same virtual machine.
		if len(h) > 1 && !migrates {
			report("%s is held by %q", addr, h)
		}
	}
}

// virtualMachineInNetns returns the "namespace/name" of the virtual machine that runs in a network namespace,
// or "".
func (v *indexedSnapshot) virtualMachineInNetns(n *NetworkNamespace) string {
	if p := v.podOf(n); p != nil && p.Machine != "" {
		return p.addressOwnerName()
	}
	return ""
}

// checkNoDuplicateLeaseOrPin checks that no address is leased to two nodes or pinned twice.
func checkNoDuplicateLeaseOrPin(v *indexedSnapshot, report reportViolationFunc) {
	leased, pinned := map[netip.Addr]string{}, map[netip.Addr]string{}
	for _, b := range v.Blocks {
		if b.Prefix != lease.BlockOf(b.Prefix.Addr()) || b.Name != lease.Name(b.Prefix) {
			report("block %s covers %s, which is not what its name says", b.Name, b.Prefix)
		}
		for _, l := range b.Leases {
			for _, a := range l.Addrs {
				if other, twice := leased[a]; twice {
					report("%s is leased to %s and to %s", a, other, l.Node)
				}
				leased[a] = l.Node
				checkInsideBlock(b, a, "lease", report)
			}
		}
		for _, p := range b.Pins {
			if other, twice := pinned[p.Addr]; twice {
				report("%s is pinned for %s and for %s", p.Addr, other, p.Pod)
			}
			pinned[p.Addr] = p.Pod
			checkInsideBlock(b, p.Addr, "pin", report)
		}
	}
}

func checkInsideBlock(b Block, addr netip.Addr, recordKind string, report reportViolationFunc) {
	if !b.Prefix.Contains(addr) {
		report("block %s has a %s of %s, which lies outside", b.Name, recordKind, addr)
	}
}

// checkOneAssignmentPerAddress reports an address that the journals of two nodes assign. Each node's agent
// could then give the address to a pod.
func checkOneAssignmentPerAddress(v *indexedSnapshot, report reportViolationFunc) {
	on := map[netip.Addr][]string{}
	for i := range v.Nodes {
		n := &v.Nodes[i]
		n.assignedJournalEntries(func(e *lease.Entry) bool {
			if e.Moved {
				return true
			}
			on[e.Addr] = append(on[e.Addr], n.Name)
			return true
		})
	}
	for addr, nodes := range on {
		if len(nodes) > 1 {
			slices.Sort(nodes)
			report("%s is assigned in the journals of %q", addr, nodes)
		}
	}
}
