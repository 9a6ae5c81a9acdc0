package audit

import (
	"github.com/holdfast-ipam/holdfast/lease"
)

// addressesAreAssigned: the journal of the pod's node assigns every address of
// the pod to it.
func addressesAreAssigned(v *view, report reporter) {
	for i := range v.Nodes {
		n := &v.Nodes[i]
		if n.Journal == nil {
			continue // another rule reports it
		}
		for j := range n.Namespaces {
			ns := v.assigned(&n.Namespaces[j])
			for _, a := range ns.Addresses {
				reportAssignment(n, ns, a, report)
			}
		}
	}
}

func reportAssignment(n *Node, ns *Namespace, a InterfaceAddress, report reporter) {
	addr := a.Prefix.Addr()
	e := n.entry(addr)
	switch {
	case e == nil:
		report("%s has %s on %s, and the journal of %s has no entry for it", ns.key(), addr, a.Interface, n.Name)
	case e.State != lease.Assigned:
		report("%s has %s on %s, and the journal of %s says it is %s", ns.key(), addr, a.Interface, n.Name, e.State)
	case e.Owner.PodUID != ns.PodUID || e.Owner.Interface != a.Interface || e.Container != ns.Sandbox && !ns.Told && !isCard(e):
		report("%s has %s on %s (pod %s, sandbox %s), and the journal of %s says it is assigned to %s/%s %s (pod %s, sandbox %s)",
			ns.key(), addr, a.Interface, ns.PodUID, ns.Sandbox, n.Name, e.Namespace, e.PodName(), e.Owner.Interface, e.Owner.PodUID, e.Container)
	}
}

// assignmentsAreReal: an assignment without a pod is a leaked address.
func assignmentsAreReal(v *view, report reporter) {
	for i := range v.Nodes {
		n := &v.Nodes[i]
		n.assignments(func(e *lease.Entry) bool {
			if !n.has(e) {
				report("the journal of %s assigns %s to %s/%s (sandbox %s), where it was not seen", n.Name, e.Addr, e.Namespace, e.PodName(), e.Container)
			}
			return true
		})
	}
}

func (n *Node) has(e *lease.Entry) bool {
	for _, ns := range n.Namespaces {
		if ns.Told && ns.PodUID == e.Owner.PodUID {
			return true // its status may not tell the address yet
		}
		for _, a := range ns.Addresses {
			if a.Prefix.Addr() == e.Addr && (a.Interface == e.Owner.Interface && ns.Sandbox == e.Container || isCard(e) && ns.PodUID == e.Owner.PodUID) {
				return true
			}
		}
	}
	return false
}

// journalIsLeased: an agent could assign an address that its journal has and
// that it does not lease, while another pod has it.
func journalIsLeased(v *view, report reporter) {
	for i := range v.Nodes {
		n := &v.Nodes[i]
		for _, e := range n.Journal {
			if e.Moved {
				continue // the next pod of its identity has the address on another node
			}
			if v.leased[e.Addr] != n.UID {
				report("the journal of %s says that %s is %s, and the blocks lease it to %s", n.Name, e.Addr, e.State, v.lessee(e))
			}
		}
	}
}

func (v *view) lessee(e lease.Entry) string {
	uid, leased := v.leased[e.Addr]
	switch {
	case !leased:
		return "no node"
	case v.nodes[uid] == nil:
		return "a node that does not exist (UID " + uid + ")"
	}
	return v.nodes[uid].Name
}

// lesseesExist: an address that is leased to a node that is gone is lost.
func lesseesExist(v *view, report reporter) {
	for _, b := range v.Blocks {
		for _, l := range b.Leases {
			if n := v.nodes[l.NodeUID]; n == nil || n.Name != l.Node {
				report("block %s leases %d addresses to %s (UID %s), and there is no such node", b.Name, len(l.Addrs), l.Node, l.NodeUID)
			}
		}
	}
}
