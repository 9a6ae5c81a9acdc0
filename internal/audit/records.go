package audit

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/lease"
)

// podsTellTheirAddress: every address in a pod's status is in the pod's network
// namespace.
func podsTellTheirAddress(v *view, report reporter) {
	v.eachRunning(func(p *Pod, ns *Namespace) {
		if ns.Told {
			return // that is where its addresses are from
		}
		if len(p.Addrs) == 0 {
			report("%s runs and its status has no address", p.key())
		}
		for _, addr := range p.Addrs {
			if !slices.ContainsFunc(ns.Addresses, func(a InterfaceAddress) bool { return a.Prefix.Addr() == addr }) {
				report("the status of %s says %s, and its network namespace has %v", p.key(), addr, ns.Addresses)
			}
		}
	})
}

// podsHaveEndpoints: the SpiderEndpoint, which users read, agrees with the
// kernel.
func podsHaveEndpoints(v *view, report reporter) {
	v.eachRunning(func(p *Pod, ns *Namespace) {
		e := v.endpoints[p.owner()]
		if e == nil && v.OnlySticky && !v.keeps(p) {
			return
		}
		if e == nil {
			report("%s has %v and no endpoint", p.key(), ns.Addresses)
			return
		}
		if p.Machine == "" && (e.PodUID != p.UID || e.Node != p.Node) { // a machine that migrates has two pods
			report("%s is pod %s on %s, and its endpoint says pod %s on %s", p.key(), p.UID, p.Node, e.PodUID, e.Node)
		}
		reportAddresses(e, ns, report)
		if !ns.Told { // a pool that was changed since leaves its addresses to the pods of a live cluster
			v.reportPools(e, report)
		}
	})
}

// keeps reports whether the pod keeps its addresses for the next pod of its owner.
func (v *view) keeps(p *Pod) bool { return p.Machine != "" || v.Sticky && p.StatefulSet != "" }

func reportAddresses(e *Endpoint, ns *Namespace, report reporter) {
	said := func(a InterfaceAddress) bool {
		return slices.ContainsFunc(e.Addresses, func(x EndpointAddress) bool {
			return x.Interface == a.Interface && (x.Prefix == a.Prefix || ns.Told && x.Prefix.Addr() == a.Prefix.Addr())
		})
	}
	for _, a := range ns.Addresses {
		if !said(a) {
			report("%s has %s on %s, and its endpoint does not say so: %v", e.key(), a.Prefix, a.Interface, e.Addresses)
		}
	}
	if len(slices.DeleteFunc(slices.Clone(e.Addresses), EndpointAddress.parked)) > len(ns.Addresses) && !ns.Told {
		report("the endpoint of %s says %v, and its network namespace has %v", e.key(), e.Addresses, ns.Addresses)
	}
}

func (v *view) reportPools(e *Endpoint, report reporter) {
	for _, a := range e.Addresses {
		pool := v.pools[a.Pool]
		switch {
		case pool == nil:
			report("the endpoint of %s says %s is of pool %q, which does not exist", e.key(), a.Prefix, a.Pool)
		case !pool.Range.Contains(a.Prefix.Addr()) || !pool.Parts.Offers(a.Prefix.Addr()) || pool.bits() != a.Prefix.Bits():
			report("the endpoint of %s says %s is of pool %s, which does not offer it", e.key(), a.Prefix, a.Pool)
		}
	}
}

// bits returns the prefix length of the pods' interfaces.
func (p *Pool) bits() int {
	if p.Parts != nil {
		return int(p.Parts.PrefixLength)
	}
	return p.Subnet.Bits()
}

// eachRunning calls f for every running pod whose network namespace was seen.
func (v *view) eachRunning(f func(*Pod, *Namespace)) {
	for i := range v.Nodes {
		for j := range v.Nodes[i].Namespaces {
			ns := v.assigned(&v.Nodes[i].Namespaces[j])
			if p := v.pod(ns); p != nil && p.Running && !p.HostNetwork && len(ns.Addresses) > 0 {
				f(p, ns)
			}
		}
	}
}

// kindMachine is the kind of a virtual machine, as endpoints and pins have it.
const kindMachine = "VirtualMachineInstance"

// endpointsHaveOwners: an endpoint outlives its pod only for an ordinal that
// a StatefulSet wants or retains, or until another owner ends.
func endpointsHaveOwners(v *view, report reporter) {
	for i := range v.Endpoints {
		e := &v.Endpoints[i]
		if p := v.pods[e.key()]; p != nil && p.UID == e.PodUID || e.OwnerKind == kindMachine && v.exists(e.key()) {
			continue
		}
		if e.Owned || v.Sticky && e.OwnerKind == "StatefulSet" && v.retains(e.Namespace, e.Name) {
			continue
		}
		report("the endpoint of %s (%v) has no owner: pod %s is gone, and no StatefulSet wants the ordinal", e.key(), e.Addresses, e.PodUID)
	}
}

// stickyIsPinned: without its pin, the address of a StatefulSet pod goes to any
// other pod once the pod is away.
func stickyIsPinned(v *view, report reporter) {
	if !v.Sticky {
		return
	}
	v.eachRunning(func(p *Pod, ns *Namespace) {
		if p.StatefulSet == "" || !v.wanted(p.Namespace, p.Name) {
			return
		}
		for _, a := range ns.Addresses {
			if pin, ok := v.pins[a.Prefix.Addr()]; !ok || pin.Pod != p.key() {
				report("%s has %s on %s, and the blocks pin it for %q %s", p.key(), a.Prefix.Addr(), a.Interface, pin.Pod, pin.Interface)
			}
		}
	})
}

// pinsHaveEndpoints: a pin counts only together with the pointer that names its
// address, on whichever interface.
func pinsHaveEndpoints(v *view, report reporter) {
	for addr, pin := range v.pins {
		e := v.endpoints[pin.Pod]
		if e == nil || !e.names(addr) {
			report("%s is pinned for %s %s, and no endpoint of it says so", addr, pin.Pod, pin.Interface)
		}
	}
}

func (e *Endpoint) names(addr netip.Addr) bool {
	return slices.ContainsFunc(e.Addresses, func(a EndpointAddress) bool { return a.Prefix.Addr() == addr })
}

// parked reports whether the address waits for an interface, so that the pod does not have it.
func (a EndpointAddress) parked() bool {
	return (&lease.EndpointAddress{Interface: a.Interface}).Parked()
}

// pinsHaveOwners: an address is lost if its pin is for an ordinal outside of
// the StatefulSet.
func pinsHaveOwners(v *view, report reporter) {
	for addr, pin := range v.pins {
		namespace, name, _ := strings.Cut(pin.Pod, "/")
		owned := v.pods[pin.Pod] != nil || v.retains(namespace, name)
		if pin.Kind != "" {
			owned = v.exists(pin.Pod)
		}
		if !owned {
			report("%s is pinned for %s, which neither runs nor is wanted by a StatefulSet", addr, pin.Pod)
		}
		if pin.Releasing {
			report("%s is pinned for %s and has been about to be released for too long", addr, pin.Pod)
		}
	}
}

// statusAgrees: the status of a pool has exactly the addresses of the
// endpoints.
func statusAgrees(v *view, report reporter) {
	used := map[string]map[netip.Addr]Holder{}
	for i := range v.Endpoints {
		e := &v.Endpoints[i]
		for _, a := range e.Addresses {
			if used[a.Pool] == nil {
				used[a.Pool] = map[netip.Addr]Holder{}
			}
			used[a.Pool][a.Prefix.Addr()] = Holder{e.key(), e.PodUID}
		}
	}
	for addr, pin := range v.before {
		for i := range v.Pools {
			if p := &v.Pools[i]; p.Range.Contains(addr) && used[p.Name][addr] == (Holder{}) {
				if used[p.Name] == nil {
					used[p.Name] = map[netip.Addr]Holder{}
				}
				used[p.Name][addr] = Holder{Pod: pin.Pod}
			}
		}
	}
	for i := range v.Pools {
		p := &v.Pools[i]
		reportUse(p, used[p.Name], report)
		total := size(p.Range)
		if p.Parts != nil {
			total = p.Parts.Count(p.Range)
		}
		for _, b := range v.Blocks {
			for _, addr := range b.OfNodes {
				if p.Range.Contains(addr) {
					total--
				}
			}
		}
		if p.TotalCount != total {
			report("pool %s offers %d addresses, and its status counts %d", p.Name, total, p.TotalCount)
		}
	}
}

func reportUse(p *Pool, used map[netip.Addr]Holder, report reporter) {
	if p.Allocated == nil && p.AllocatedCount > 0 {
		// The list of a large pool is left out.
		if p.AllocatedCount != int64(len(used)) {
			report("the status of pool %s counts %d addresses, and the endpoints have %d", p.Name, p.AllocatedCount, len(used))
		}
		return
	}
	if p.AllocatedCount != int64(len(p.Allocated)) {
		report("the status of pool %s counts %d addresses and lists %d", p.Name, p.AllocatedCount, len(p.Allocated))
	}
	for addr, said := range p.Allocated {
		if is, ok := used[addr]; !ok || is != said {
			report("the status of pool %s says that %s has %s, and the endpoints say %q", p.Name, said, addr, is)
		}
	}
	for addr, is := range used {
		if _, ok := p.Allocated[addr]; !ok {
			report("%s has %s of pool %s, whose status does not list it", is, addr, p.Name)
		}
	}
}

// String returns the pod and its UID.
func (h Holder) String() string { return h.Pod + " (" + h.PodUID + ")" }
