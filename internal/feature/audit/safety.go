package audit

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
)

// checkAllRecordsReadable reports every record that could not be read, because the other rules find nothing wrong
// with a missing record.
func checkAllRecordsReadable(v *indexedSnapshot, report reportViolationFunc) {
	for _, what := range v.Unseen {
		report("%s", what)
	}
	for _, e := range v.Endpoints {
		if e.Err != nil && len(e.Stored.Status.Current.IPs) > 0 { // A tenant may write the spec.
			report("%s of the SpiderEndpoints is invalid: %v", e.Name, e.Err)
		}
	}
	for _, pool := range v.StoredPools {
		_, err := pool.Spec.Addresses()
		if _, status := v2beta1.DecodeAllocations(pool.Status.AllocatedIPs); cmp.Or(err, status) != nil {
			report("%s of the SpiderIPPools is invalid: %v", pool.Name, cmp.Or(err, status))
		}
	}
	if len(v.Hosts) == 0 {
		report("no node was seen")
	}
	seen := map[string]bool{}
	for _, n := range v.Hosts {
		if n.Namespaces == nil {
			report("node %s: its network namespaces were not seen", n.Name)
		}
		if n.Journal == nil {
			report("node %s: its agent's records were not seen", n.Name)
		}
		for _, ns := range n.Namespaces {
			addressesSeen := ns.FromStatus || len(ns.Addresses) > 0
			if p := v.podOf(&ns); p != nil && addressesSeen {
				seen[nameOf(p)] = true
			}
		}
	}
	for name, p := range v.Pods {
		if isRunning(p) && !p.Spec.HostNetwork && !seen[name] {
			report("%s runs on %s, but no address was seen in a network namespace of it", name, p.Spec.NodeName)
		}
	}
}

// checkOnePodPerAddress checks Holdfast's first promise: two pods never have the same address.
func checkOnePodPerAddress(v *indexedSnapshot, report reportViolationFunc) {
	for _, c := range v.conflicts {
		if c.Host == "" {
			report("%s is used by %q", c.Addr, c.Parties())
		}
	}
	holders := map[netip.Addr][]string{}
	machines, fromStatus := map[netip.Addr]map[string]bool{}, false
	for _, n := range v.Hosts {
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
				machines[addr][v.virtualMachineInNetns(ns)], fromStatus = true, ns.FromStatus
			}
		}
	}
	for addr, h := range holders {
		migrates := len(machines[addr]) == 1 && !machines[addr][""]                                        // Both pods run the same virtual machine.
		if len(h) > 1 && !migrates && (!fromStatus || len(survey.PoolsAround(v.StoredPools, addr)) == 0) { // The others are conflicts.
			report("%s is used by %q", addr, h)
		}
	}
}

// virtualMachineInNetns returns the "namespace/name" of the virtual machine that runs in a network namespace,
// or "".
func (v *indexedSnapshot) virtualMachineInNetns(n *NetworkNamespace) string {
	if p := v.podOf(n); p != nil && machineOf(p) != "" {
		return addressOwnerOf(p)
	}
	return ""
}

func checkNoPodHasAddressOfHost(v *indexedSnapshot, report reportViolationFunc) {
	for _, c := range v.conflicts {
		if c.Host != "" && !c.MayBeRouter {
			report("%s is used by %q", c.Addr, c.Parties())
		}
	}
}

// checkNoHostAnswersForAPod reports the other holders that the nodes have found on the wire.
func checkNoHostAnswersForAPod(v *indexedSnapshot, report reportViolationFunc) {
	for _, n := range v.Hosts {
		for e := range n.assignedJournalEntries {
			if e.UsedBy != "" {
				report("%s/%s has %s on %s, and a host with MAC address %s answers for it too", e.Namespace, e.PodName(), e.Addr, e.Owner.Interface, e.UsedBy)
			}
		}
	}
}

// checkBlocksAreValid reports a block that leases or pins an address twice, or has one that lies outside.
func checkBlocksAreValid(v *indexedSnapshot, report reportViolationFunc) {
	for name, b := range v.InvalidBlocks {
		report("IPBlock %s is invalid: %v", name, b.Err)
	}
}

// checkOneAssignmentPerAddress reports an address that the journals of two nodes assign. Each node's agent
// could then give the address to a pod.
func checkOneAssignmentPerAddress(v *indexedSnapshot, report reportViolationFunc) {
	on := map[netip.Addr][]string{}
	for _, n := range v.Hosts {
		for e := range n.assignedJournalEntries {
			if !e.Moved {
				on[e.Addr] = append(on[e.Addr], n.Name)
			}
		}
	}
	for addr, nodes := range on {
		if len(nodes) > 1 {
			slices.Sort(nodes)
			report("%s is assigned by the agents of %q", addr, nodes)
		}
	}
}
