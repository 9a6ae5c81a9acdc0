package audit

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/lease"
)

// checkPodStatus checks that every address in a pod's status is configured in the pod's network namespace.
func checkPodStatus(v *view, report reportFunc) {
	v.forEachRunningPod(func(p *Pod, ns *Namespace) {
		if ns.FromStatus {
			return // The addresses were taken from the status, so there is nothing to compare.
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

// checkPodEndpoints checks that each pod's SpiderEndpoint, which users read, agrees with the kernel.
func checkPodEndpoints(v *view, report reportFunc) {
	v.forEachRunningPod(func(p *Pod, ns *Namespace) {
		e := v.endpoints[p.ownerKey()]
		if e == nil && v.OnlySticky && !v.keepsAddresses(p) {
			return
		}
		if e == nil {
			report("%s has %v and no endpoint", p.key(), ns.Addresses)
			return
		}
		namesOtherPod := e.PodUID != p.UID || e.Node != p.Node
		if p.Machine == "" && namesOtherPod { // A migrating virtual machine has two pods.
			report("%s is pod %s on %s, and its endpoint says pod %s on %s", p.key(), p.UID, p.Node, e.PodUID, e.Node)
		}
		checkEndpointAddresses(e, ns, report)
		// Addresses from a pod's status mean that a production cluster is being audited. Pools are not
		// checked there, because a pool may have been edited while its pods keep their addresses.
		if !ns.FromStatus {
			v.checkEndpointPools(e, report)
		}
	})
}

// keepsAddresses reports whether the pod's addresses pass to the pod that replaces it. That is always true
// for a virtual machine's pod. For a StatefulSet's pod, it depends on the Helm value ipam.enableStatefulSet.
func (v *view) keepsAddresses(p *Pod) bool {
	stickyStatefulSet := v.Sticky && p.StatefulSet != ""
	return p.Machine != "" || stickyStatefulSet
}

func checkEndpointAddresses(e *Endpoint, ns *Namespace, report reportFunc) {
	said := func(a InterfaceAddress) bool {
		return slices.ContainsFunc(e.Addresses, func(x EndpointAddress) bool {
			if ns.FromStatus { // A pod's status has no prefix lengths.
				return x.Interface == a.Interface && x.Prefix.Addr() == a.Prefix.Addr()
			}
			return x.Interface == a.Interface && x.Prefix == a.Prefix
		})
	}
	for _, a := range ns.Addresses {
		if !said(a) {
			report("%s has %s on %s, and its endpoint does not say so: %v", e.key(), a.Prefix, a.Interface, e.Addresses)
		}
	}
	if len(slices.DeleteFunc(slices.Clone(e.Addresses), EndpointAddress.isParked)) > len(ns.Addresses) && !ns.FromStatus {
		report("the endpoint of %s says %v, and its network namespace has %v", e.key(), e.Addresses, ns.Addresses)
	}
}

func (v *view) checkEndpointPools(e *Endpoint, report reportFunc) {
	for _, a := range e.Addresses {
		pool := v.pools[a.Pool]
		switch {
		case pool == nil:
			report("the endpoint of %s says %s is of pool %q, which does not exist", e.key(), a.Prefix, a.Pool)
		case !pool.Range.Contains(a.Prefix.Addr()) || !pool.Parts.Offers(a.Prefix.Addr()) || pool.podPrefixLength() != a.Prefix.Bits():
			report("the endpoint of %s says %s is of pool %s, which does not offer it", e.key(), a.Prefix, a.Pool)
		}
	}
}

// podPrefixLength returns the prefix length that the pool's addresses have on pod interfaces.
func (p *Pool) podPrefixLength() int {
	if p.Parts != nil {
		return int(p.Parts.PrefixLength)
	}
	return p.Subnet.Bits()
}

// forEachRunningPod calls f for every running pod whose network namespace is in the snapshot and has an
// address from Holdfast.
func (v *view) forEachRunningPod(f func(*Pod, *Namespace)) {
	for i := range v.Nodes {
		for j := range v.Nodes[i].Namespaces {
			ns := v.withAssignedAddresses(&v.Nodes[i].Namespaces[j])
			if p := v.podOf(ns); p != nil && p.Running && !p.HostNetwork && len(ns.Addresses) > 0 {
				f(p, ns)
			}
		}
	}
}

// kindMachine is the owner kind that SpiderEndpoints and pins record for a virtual machine.
const kindMachine = "VirtualMachineInstance"

// checkEndpointOwners reports SpiderEndpoints that should have been deleted with their pod. A SpiderEndpoint
// may remain if its StatefulSet still has that replica, or asked to keep the addresses after a scale-down. It
// may also remain while another owner, such as a virtual machine, exists.
func checkEndpointOwners(v *view, report reportFunc) {
	for i := range v.Endpoints {
		e := &v.Endpoints[i]
		p := v.pods[e.key()]
		hasPod := p != nil && p.UID == e.PodUID
		hasMachine := e.OwnerKind == kindMachine && v.machineMayExist(e.key())
		keptByStatefulSet := v.Sticky && e.OwnerKind == "StatefulSet" && v.retainsAddresses(e.Namespace, e.Name)
		if hasPod || hasMachine || e.Owned || keptByStatefulSet {
			continue
		}
		report("the endpoint of %s (%v) has no owner: pod %s is gone, and no StatefulSet wants the ordinal", e.key(), e.Addresses, e.PodUID)
	}
}

// checkStatefulSetPins checks that the addresses of StatefulSet pods are pinned. Without the pin, any other
// pod could get the address while the pod is down.
func checkStatefulSetPins(v *view, report reportFunc) {
	if !v.Sticky {
		return
	}
	v.forEachRunningPod(func(p *Pod, ns *Namespace) {
		if p.StatefulSet == "" || !v.isOrdinalWanted(p.Namespace, p.Name) {
			return
		}
		for _, a := range ns.Addresses {
			if pin, ok := v.pins[a.Prefix.Addr()]; !ok || pin.Pod != p.key() {
				report("%s has %s on %s, and the blocks pin it for %q %s", p.key(), a.Prefix.Addr(), a.Interface, pin.Pod, pin.Interface)
			}
		}
	})
}

// checkPinEndpoints checks that each pinned address appears in its owner's SpiderEndpoint, on any interface.
// A pin is valid only together with that SpiderEndpoint.
func checkPinEndpoints(v *view, report reportFunc) {
	for addr, pin := range v.pins {
		e := v.endpoints[pin.Pod]
		if e == nil || !e.listsAddress(addr) {
			report("%s is pinned for %s %s, and no endpoint of it says so", addr, pin.Pod, pin.Interface)
		}
	}
}

func (e *Endpoint) listsAddress(addr netip.Addr) bool {
	return slices.ContainsFunc(e.Addresses, func(a EndpointAddress) bool { return a.Prefix.Addr() == addr })
}

// isParked reports whether the SpiderEndpoint only keeps the address for later use. No interface of the pod
// has such an address.
func (a EndpointAddress) isParked() bool {
	return (&lease.EndpointAddress{Interface: a.Interface}).Parked()
}

// checkPinOwners reports pins whose owner is gone, such as an ordinal outside the StatefulSet's range. No pod
// can get such an address.
func checkPinOwners(v *view, report reportFunc) {
	for addr, pin := range v.pins {
		namespace, name, _ := strings.Cut(pin.Pod, "/")
		owned := v.pods[pin.Pod] != nil || v.retainsAddresses(namespace, name)
		if pin.Kind != "" {
			owned = v.machineMayExist(pin.Pod)
		}
		if !owned {
			report("%s is pinned for %s, which neither runs nor is wanted by a StatefulSet", addr, pin.Pod)
		}
		if pin.Releasing {
			report("%s is pinned for %s and has been about to be released for too long", addr, pin.Pod)
		}
	}
}

// checkPoolStatus checks that a pool's status lists exactly the pool's addresses that appear in
// SpiderEndpoints.
func checkPoolStatus(v *view, report reportFunc) {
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
	for addr, pin := range v.otherIPAMPins {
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
		checkAllocatedIPs(p, used[p.Name], report)
		total := countAddresses(p.Range)
		if p.Parts != nil {
			total = p.Parts.Count(p.Range)
		}
		for _, b := range v.Blocks {
			for _, addr := range b.NodeAddrs {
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

func checkAllocatedIPs(p *Pool, used map[netip.Addr]Holder, report reportFunc) {
	if p.Allocated == nil && p.AllocatedCount > 0 {
		// The status of a large pool has only the count, and no list.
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
