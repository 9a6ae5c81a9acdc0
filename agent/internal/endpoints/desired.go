package endpoints

import (
	"net/netip"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// entriesForEndpoint returns the journal entries that belong in a pod's SpiderEndpoint. These are the entries
// of assigned addresses, plus the entries of retained addresses (kept for a later pod or sandbox) that no
// assigned address replaces. The result is nil if no address is assigned. Addresses whose pool is unknown,
// because the journal was lost, are omitted.
func entriesForEndpoint(journal []lease.Entry) []lease.Entry {
	var entries, retained []lease.Entry
	for _, e := range journal {
		switch {
		case !e.PoolKnown():
		case e.State == lease.Assigned:
			entries = append(entries, e)
		case e.State == lease.Retained && e.Sticky:
			retained = append(retained, e)
		}
	}
	if len(entries) == 0 {
		return nil
	}
	for _, r := range retained {
		replaces := func(e lease.Entry) bool { return e.Owner == r.Owner && e.Addr.Is4() == r.Addr.Is4() }
		if !slices.ContainsFunc(entries, replaces) {
			entries = append(entries, r)
		}
	}
	return entries
}

// desiredEndpoint returns the SpiderEndpoint that a pod with these journal entries should have. If the pod's
// addresses are pinned, the result also keeps each address of the old SpiderEndpoint that the pod may still
// need, even if another node leases that address.
func (w *Writer) desiredEndpoint(old lease.Endpoint, pod *corev1.Pod, entries []lease.Entry) lease.Endpoint {
	first := entries[0]
	next := old
	next.Namespace, next.Pod = first.Namespace, first.Pod
	next.PodUID = string(pod.UID) // The journal stores the runtime's UID, which differs for a static pod.
	next.Node, next.Sticky, next.EndsWith = w.Node.Name, first.Sticky, lease.Reference{}
	next.Addresses = nil
	for _, e := range entries {
		next.Addresses = append(next.Addresses, addressOf(&e))
	}
	if !next.Sticky {
		return next
	}
	next.EndsWith = w.Identities.Of(pod).EndsWith // The pod's owner may have changed.
	start := w.addProgressOf(pod, entries)
	var parked []lease.EndpointAddress
	for _, a := range old.Addresses {
		switch replaced := a.Parked() || start.isAnswered(a.Interface) || displaces(next.Addresses, &a); {
		case next.Has(a.Addr):
		case replaced && start.mayMoveToOtherInterface(&a):
			parked = append(parked, a)
		case !replaced && !start.noLongerNeeds(&a):
			next.Addresses = append(next.Addresses, a)
		}
	}
	for _, a := range parked {
		next.Addresses = lease.Park(next.Addresses, a)
	}
	return next
}

// displaces reports whether the address a cannot share a SpiderEndpoint with the addresses in list. Each
// interface has at most one address per IP version, and its IPv4 and IPv6 addresses must be in the same
// network.
func displaces(list []lease.EndpointAddress, a *lease.EndpointAddress) bool {
	was, _ := cluster.DecodeDetail(a.Detail) // Stored settings that cannot be decoded count as empty.
	return slices.ContainsFunc(list, func(b lease.EndpointAddress) bool {
		is, _ := cluster.DecodeDetail(b.Detail)
		networkChanged := a.Interface == b.Interface && was.Network != "" && is.Network != "" && was.Network != is.Network
		return a.SamePlace(b) || networkChanged
	})
}

// addressOf converts a journal entry to an address of a SpiderEndpoint. It copies the network's name into the
// settings stored with the address (Detail), because an earlier Holdfast version stored the name only in the
// journal entry.
func addressOf(e *lease.Entry) lease.EndpointAddress {
	a := lease.EndpointAddress{Interface: e.Owner.Interface, Addr: e.Addr, Detail: e.Detail}
	if e.Sticky && e.Network != "" {
		if d, err := cluster.DecodeDetail(e.Detail); err == nil && d.Network == "" {
			a.Detail = cluster.InNetwork(e.Detail, e.Network, "")
		}
	}
	return a
}

// addProgress describes which of a pod's CNI ADDs have been answered. The pod's annotations are trusted here,
// because they affect only the addresses pinned to this pod's own name or virtual machine. Addresses in use
// stay protected: the journal lists them, and each pin records the pods that use its address.
type addProgress struct {
	pod *corev1.Pod
	// interfaces are the pod's interfaces, as [holder.Interfaces] returns them.
	interfaces []string
	// missingAddresses has a key for each interface whose CNI ADD was answered. The value counts the
	// addresses that the ADD returned but that the journal lacks.
	missingAddresses map[string]int
	// mayLackGroupNetworks is set if the pod's namespace names a group of networks for its pods, and the
	// admission webhook may have failed to add those networks to this pod.
	mayLackGroupNetworks bool
}

func (w *Writer) addProgressOf(pod *corev1.Pod, entries []lease.Entry) *addProgress {
	s := &addProgress{pod: pod, interfaces: holder.Interfaces(pod), missingAddresses: map[string]int{}}
	s.mayLackGroupNetworks = pod.Annotations[nadv1.NetworkAttachmentAnnot] == "" && w.HasNetworkGroup != nil && w.HasNetworkGroup(pod.Namespace)
	for _, e := range entries {
		if e.Answered() {
			if _, known := s.missingAddresses[e.Owner.Interface]; !known {
				s.missingAddresses[e.Owner.Interface] = e.Together
			}
			s.missingAddresses[e.Owner.Interface]--
		}
	}
	return s
}

// isAnswered reports whether the ADD of an interface was answered, and all its addresses are in the journal.
func (s *addProgress) isAnswered(ifname string) bool {
	left, answered := s.missingAddresses[ifname]
	return answered && left <= 0
}

// isRunning reports whether the kubelet has reported a complete sandbox for the pod.
func (s *addProgress) isRunning() bool { return s.pod.Status.PodIP != "" }

// allAddsDone reports whether the pod will send no further CNI ADD: the ADD of its last interface was
// answered, or the pod is running.
func (s *addProgress) allAddsDone() bool {
	links, err := selection.Interfaces(s.pod)
	if s.isRunning() {
		return true
	}
	return err == nil && s.isAnswered(links[len(links)-1])
}

// mayMoveToOtherInterface reports whether another interface of the pod may still request an address that was
// replaced on its original interface.
func (s *addProgress) mayMoveToOtherInterface(a *lease.EndpointAddress) bool {
	if dranet.IsNIC(a.Interface) {
		return false
	}
	awaitsGroupNetwork := s.mayLackGroupNetworks && a.Interface != cluster.FirstInterface && a.Parked()
	return !s.allAddsDone() || awaitsGroupNetwork
}

// noLongerNeeds reports whether the pod can do without an address that the journal does not list for the pod.
// That is the case if the address's network or NIC was removed from the pod's template, or if another IPAM
// serves the interface. A pod that merely started without Multus, DRANET or the webhook still needs the
// address.
func (s *addProgress) noLongerNeeds(a *lease.EndpointAddress) bool {
	_, partly := s.missingAddresses[a.Interface]
	switch {
	case partly || slices.ContainsFunc(cluster.Told(s.pod), func(t lease.EndpointAddress) bool { return t.Addr == a.Addr }):
		return false
	case s.pod.Spec.HostNetwork:
		return s.isRunning()
	case dranet.IsNIC(a.Interface):
		return s.lacksNIC(a.Interface)
	case s.mayLackGroupNetworks && a.Interface != cluster.FirstInterface:
		return false
	case holder.LacksInterface(s.interfaces, a.Interface):
		return s.allAddsDone()
	case !s.isRunning():
		return false
	}
	return len(cluster.NetworkStatus(s.pod)) > 0 || selection.Asks(s.pod) == ""
}

// lacksNIC reports whether the pod has no ResourceClaim for the NIC, or is running with other NICs only.
func (s *addProgress) lacksNIC(ifname string) bool {
	for other := range s.missingAddresses {
		if dranet.IsNIC(other) && s.isRunning() {
			return true
		}
	}
	return !slices.ContainsFunc(s.pod.Spec.ResourceClaims, func(c corev1.PodResourceClaim) bool {
		if dranet.MayBeNICOf(ifname, c.Name) {
			return true
		}
		return c.ResourceClaimName != nil && dranet.MayBeNICOf(ifname, *c.ResourceClaimName)
	})
}

// networksOf returns the interface, network and link of each address in an endpoint, sorted and without
// duplicates.
func networksOf(e *lease.Endpoint) (networks []string) {
	for _, a := range e.Addresses {
		if d, err := cluster.DecodeDetail(a.Detail); err == nil && d.Network != "" {
			networks = append(networks, a.Interface+" "+d.Network+" "+d.Link)
		}
	}
	slices.Sort(networks)
	return slices.Compact(networks)
}

// sameEndpoint reports whether two endpoints show the same pod and owner with the same addresses.
func sameEndpoint(x, y *lease.Endpoint) bool {
	return x.PodUID == y.PodUID && x.Node == y.Node && x.Sticky == y.Sticky && x.EndsWith == y.EndsWith &&
		slices.Equal(addressesOf(x), addressesOf(y))
}

type endpointAddress struct {
	ifname string
	addr   netip.Addr
}

func addressesOf(e *lease.Endpoint) []endpointAddress {
	var of []endpointAddress
	for _, a := range e.Addresses {
		of = append(of, endpointAddress{a.Interface, a.Addr})
	}
	slices.SortFunc(of, func(x, y endpointAddress) int {
		if c := strings.Compare(x.ifname, y.ifname); c != 0 {
			return c
		}
		return x.addr.Compare(y.addr)
	})
	return of
}
