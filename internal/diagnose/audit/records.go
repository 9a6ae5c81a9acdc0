package audit

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/lease"
)

// checkPodStatusMatchesKernel checks that every address in a pod's status is configured in the pod's network
// namespace.
func checkPodStatusMatchesKernel(v *indexedSnapshot, report reportViolationFunc) {
	v.forEachRunningPod(func(p *Pod, ns *NetworkNamespace) {
		if ns.FromStatus {
			return // The addresses were taken from the status, so there is nothing to compare.
		}
		if len(p.Addrs) == 0 {
			report("%s runs and its status has no address", p.namespacedName())
		}
		for _, addr := range p.Addrs {
			if !slices.ContainsFunc(ns.Addresses, func(a InterfaceAddress) bool { return a.Prefix.Addr() == addr }) {
				report("the status of %s says %s, and its network namespace has %v", p.namespacedName(), addr, ns.Addresses)
			}
		}
	})
}

// checkEndpointsMatchPods checks that each pod's SpiderEndpoint, which users read, agrees with the kernel.
func checkEndpointsMatchPods(v *indexedSnapshot, report reportViolationFunc) {
	v.forEachRunningPod(func(p *Pod, ns *NetworkNamespace) {
		e := v.endpoints[p.addressOwnerName()]
		if e == nil && v.OnlySticky && !v.addressesOutlivePod(p) {
			return
		}
		if e == nil {
			report("%s has %v and no endpoint", p.namespacedName(), ns.Addresses)
			return
		}
		namesOtherPod := e.PodUID != p.UID || e.Node != p.Node
		if p.Machine == "" && namesOtherPod { // A migrating virtual machine has two pods.
			report("%s is pod %s on %s, and its endpoint says pod %s on %s", p.namespacedName(), p.UID, p.Node, e.PodUID, e.Node)
		}
		checkEndpointMatchesNetns(e, ns, report)
		// Addresses from a pod's status mean that a production cluster is being audited. Pools are not
		// checked there, because a pool may have been edited while its pods keep their addresses.
		if !ns.FromStatus {
			v.checkPoolsOfferEndpointAddresses(e, report)
		}
	})
}

// addressesOutlivePod reports whether the pod's addresses pass to the pod that replaces it. That is always true
// for a virtual machine's pod. For a StatefulSet's pod, it depends on the Helm value ipam.enableStatefulSet.
func (v *indexedSnapshot) addressesOutlivePod(p *Pod) bool {
	stickyStatefulSet := v.Sticky && p.StatefulSet != "" && !p.OptedOut
	return p.Machine != "" || stickyStatefulSet
}

func checkEndpointMatchesNetns(e *Endpoint, ns *NetworkNamespace, report reportViolationFunc) {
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
			report("%s has %s on %s, and its endpoint does not say so: %v", e.namespacedName(), a.Prefix, a.Interface, e.Addresses)
		}
	}
	if len(slices.DeleteFunc(slices.Clone(e.Addresses), EndpointAddress.isKeptWithoutInterface)) > len(ns.Addresses) && !ns.FromStatus {
		report("the endpoint of %s says %v, and its network namespace has %v", e.namespacedName(), e.Addresses, ns.Addresses)
	}
}

func (v *indexedSnapshot) checkPoolsOfferEndpointAddresses(e *Endpoint, report reportViolationFunc) {
	for _, a := range e.Addresses {
		pool := v.pools[a.Pool]
		switch {
		case pool == nil:
			report("the endpoint of %s says %s is of pool %q, which does not exist", e.namespacedName(), a.Prefix, a.Pool)
		case !pool.Range.Contains(a.Prefix.Addr()) || !pool.Parts.Offers(a.Prefix.Addr()) || pool.podPrefixLength() != a.Prefix.Bits():
			report("the endpoint of %s says %s is of pool %s, which does not offer it", e.namespacedName(), a.Prefix, a.Pool)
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
func (v *indexedSnapshot) forEachRunningPod(f func(*Pod, *NetworkNamespace)) {
	for i := range v.Nodes {
		for j := range v.Nodes[i].Namespaces {
			ns := v.withOnlyHoldfastAddresses(&v.Nodes[i].Namespaces[j])
			if p := v.podOf(ns); p != nil && p.Running && !p.HostNetwork && len(ns.Addresses) > 0 {
				f(p, ns)
			}
		}
	}
}

// kindVirtualMachine is the owner kind that SpiderEndpoints and pins record for a virtual machine.
const kindVirtualMachine = "VirtualMachineInstance"

// checkEndpointsHaveOwners reports SpiderEndpoints that should have been deleted with their pod. A SpiderEndpoint
// may remain if its StatefulSet still has that replica, or asked to keep the addresses after a scale-down. It
// may also remain while another owner, such as a virtual machine, exists.
func checkEndpointsHaveOwners(v *indexedSnapshot, report reportViolationFunc) {
	for i := range v.Endpoints {
		e := &v.Endpoints[i]
		p := v.pods[e.namespacedName()]
		hasPod := p != nil && p.UID == e.PodUID
		hasMachine := e.OwnerKind == kindVirtualMachine && v.virtualMachineMayExist(e.namespacedName())
		ownedOrOrphaned := e.OwnerKind == "StatefulSet" || e.OwnerKind == "Pod"
		keptByStatefulSet := v.Sticky && ownedOrOrphaned && v.addressesKeptForPodName(e.Namespace, e.Name)
		if hasPod || hasMachine || e.Owned || keptByStatefulSet || len(e.Awaited) > 0 {
			continue
		}
		report("the endpoint of %s (%v) has no owner: pod %s is gone, and no StatefulSet wants the ordinal", e.namespacedName(), e.Addresses, e.PodUID)
	}
}

// checkStatefulSetAddressesPinned checks that the addresses of StatefulSet pods are pinned. Without the pin,
// any other pod could get the address while the pod is down.
func checkStatefulSetAddressesPinned(v *indexedSnapshot, report reportViolationFunc) {
	if !v.Sticky {
		return
	}
	v.forEachRunningPod(func(p *Pod, ns *NetworkNamespace) {
		if p.StatefulSet == "" || p.OptedOut || !v.isCurrentStatefulSetReplica(p.Namespace, p.Name) {
			return
		}
		for _, a := range ns.Addresses {
			if pin, ok := v.pins[a.Prefix.Addr()]; !ok || pin.Pod != p.namespacedName() {
				report("%s has %s on %s, and the blocks pin it for %q %s", p.namespacedName(), a.Prefix.Addr(), a.Interface, pin.Pod, pin.Interface)
			}
		}
	})
}

// checkEndpointsListPinnedAddresses checks that each pinned address appears in its owner's SpiderEndpoint, on
// any interface. A pin is valid only together with that SpiderEndpoint.
func checkEndpointsListPinnedAddresses(v *indexedSnapshot, report reportViolationFunc) {
	for addr, pin := range v.pins {
		e := v.endpoints[pin.Pod]
		listed := e != nil && e.listsAddress(addr)
		if !listed && !v.isAwaited(pin.Pod, addr) {
			report("%s is pinned for %s %s, and no endpoint of it says so", addr, pin.Pod, pin.Interface)
		}
	}
}

// isAwaited reports whether the endpoint namespace/name requests the address for its first pod.
func (v *indexedSnapshot) isAwaited(name string, addr netip.Addr) bool {
	e := v.endpoints[name]
	return e != nil && slices.Contains(e.Awaited, addr)
}

func (e *Endpoint) listsAddress(addr netip.Addr) bool {
	return slices.ContainsFunc(e.Addresses, func(a EndpointAddress) bool { return a.Prefix.Addr() == addr })
}

// isKeptWithoutInterface reports whether the SpiderEndpoint only keeps the address for later use. No
// interface of the pod has such an address.
func (a EndpointAddress) isKeptWithoutInterface() bool {
	return (&lease.EndpointAddress{Interface: a.Interface}).Parked()
}

// checkPinOwnersExist reports pins whose owner is gone, such as an ordinal outside the StatefulSet's range. No pod
// can get such an address.
func checkPinOwnersExist(v *indexedSnapshot, report reportViolationFunc) {
	for addr, pin := range v.pins {
		namespace, name, _ := strings.Cut(pin.Pod, "/")
		owned := v.pods[pin.Pod] != nil || v.addressesKeptForPodName(namespace, name)
		if pin.Kind != "" {
			owned = v.virtualMachineMayExist(pin.Pod)
		}
		if !owned && !v.isAwaited(pin.Pod, addr) {
			report("%s is pinned for %s, which neither runs nor is wanted by a StatefulSet", addr, pin.Pod)
		}
		if pin.Releasing {
			report("%s is pinned for %s and has been about to be released for too long", addr, pin.Pod)
		}
	}
}

// checkPoolStatusMatchesEndpoints checks that a pool's status lists exactly the pool's addresses that appear in
// SpiderEndpoints.
func checkPoolStatusMatchesEndpoints(v *indexedSnapshot, report reportViolationFunc) {
	used := map[string]map[netip.Addr]PodInPoolStatus{}
	for i := range v.Endpoints {
		e := &v.Endpoints[i]
		for _, a := range e.Addresses {
			if used[a.Pool] == nil {
				used[a.Pool] = map[netip.Addr]PodInPoolStatus{}
			}
			used[a.Pool][a.Prefix.Addr()] = PodInPoolStatus{e.namespacedName(), e.PodUID}
		}
	}
	withoutPod := maps.Clone(v.otherIPAMPins)
	for addr, pin := range v.pins {
		if v.isAwaited(pin.Pod, addr) {
			withoutPod[addr] = pin
		}
	}
	for addr, pin := range withoutPod {
		for i := range v.Pools {
			if p := &v.Pools[i]; p.Range.Contains(addr) && used[p.Name][addr] == (PodInPoolStatus{}) {
				if used[p.Name] == nil {
					used[p.Name] = map[netip.Addr]PodInPoolStatus{}
				}
				used[p.Name][addr] = PodInPoolStatus{Pod: pin.Pod}
			}
		}
	}
	for i := range v.Pools {
		p := &v.Pools[i]
		checkAllocatedIPsMatchUsage(p, used[p.Name], report)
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

func checkAllocatedIPsMatchUsage(p *Pool, used map[netip.Addr]PodInPoolStatus, report reportViolationFunc) {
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
func (h PodInPoolStatus) String() string { return h.Pod + " (" + h.PodUID + ")" }
