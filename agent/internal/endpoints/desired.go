package endpoints

import (
	"net/netip"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/bounded"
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
//
// The first entry decides whether the endpoint outlives its pod, so it is a pinned one if there is any. A pod has
// both kinds if its owner has changed between the ADDs of two interfaces.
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
	if i := slices.IndexFunc(entries, func(e lease.Entry) bool { return e.Sticky }); i > 0 {
		entries[0], entries[i] = entries[i], entries[0]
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
		next.Addresses = append(next.Addresses, toEndpointAddress(&e))
	}
	keepPlaces(next.Addresses, old.Addresses)
	next.Requested = slices.DeleteFunc(slices.Clone(old.Requested), next.Has) // The journal has them, so they were granted.
	if !next.Sticky {
		next.Addresses = append(next.Addresses, w.nicAddressesOfEarlierNode(&old, &next)...)
		return next
	}
	owner := w.ownerOf(pod, &first)
	next.EndsWith = owner.endsWith
	noteOrphaningOrAdoption(&next, owner.kind)
	start := w.cniAddProgressOf(pod, entries)
	var parked []lease.EndpointAddress
	for _, a := range old.Addresses {
		switch replaced := a.Parked() || start.isInterfaceAddAnswered(a.Interface) || isAddressDisplaced(next.Addresses, &a); {
		case next.Has(a.Addr):
		case replaced && start.mayMoveToOtherInterface(&a):
			parked = append(parked, a)
		case !replaced && !start.podNoLongerNeedsAddress(&a):
			next.Addresses = append(next.Addresses, a)
		}
	}
	for _, a := range parked {
		next.Addresses = lease.Park(next.Addresses, a)
	}
	return next
}

// nicAddressesOfEarlierNode returns the addresses that a stateless pod's NICs got from an earlier Node of this name.
// DRANET does not ask again for a new sandbox, so the journal never learns of them, and only the endpoint keeps the
// controller from releasing them.
func (w *Writer) nicAddressesOfEarlierNode(old, next *lease.Endpoint) (kept []lease.EndpointAddress) {
	if old.Sticky || old.PodUID != next.PodUID {
		return nil
	}
	for _, a := range old.Addresses {
		isAtAddress := func(e *lease.Entry) bool { return e.Addr == a.Addr }
		if dranet.IsDRAInterfaceName(a.Interface) && !isAddressDisplaced(next.Addresses, &a) && len(w.Lessee.Where(isAtAddress)) == 0 {
			kept = append(kept, a)
		}
	}
	return kept
}

// isAddressDisplaced reports whether the address a cannot share a SpiderEndpoint with the addresses in list. Each
// interface has at most one address per IP version, and its IPv4 and IPv6 addresses must be in the same
// network.
func isAddressDisplaced(list []lease.EndpointAddress, a *lease.EndpointAddress) bool {
	was, _ := cluster.DecodeAddressConfig(a.Detail) // Stored settings that cannot be decoded count as empty.
	return slices.ContainsFunc(list, func(b lease.EndpointAddress) bool {
		is, _ := cluster.DecodeAddressConfig(b.Detail)
		networkChanged := a.Interface == b.Interface && was.Network != "" && is.Network != "" && was.Network != is.Network
		return a.SamePlace(b) || networkChanged
	})
}

// toEndpointAddress converts a journal entry to an address of a SpiderEndpoint. It copies the network's name
// into the settings stored with the address (Detail), because an earlier Holdfast version stored the name
// only in the journal entry. It leaves the network and the pod's order out if the address ends with its pod. The
// link stays, because it shows that the pool is for a LAN.
func toEndpointAddress(e *lease.Entry) lease.EndpointAddress {
	a := lease.EndpointAddress{Interface: e.Owner.Interface, Addr: e.Addr, Detail: e.Detail}
	if d, err := cluster.DecodeAddressConfig(e.Detail); !e.Sticky {
		a.Detail = cluster.WithUse(e.Detail, cluster.AddressUse{Link: d.Link})
	} else if err == nil && d.Network == "" {
		a.Detail = cluster.WithUse(e.Detail, cluster.AddressUse{Network: e.Network, PodOrder: d.PodOrder})
	}
	return a
}

// cniAddProgress describes which of a pod's CNI ADDs have been answered. The pod's annotations are trusted here,
// because they affect only the addresses pinned to this pod's own name or virtual machine. Addresses in use
// stay protected: the journal lists them, and each pin records the pods that use its address.
type cniAddProgress struct {
	pod *corev1.Pod
	// interfaces are the pod's interfaces, as [holder.PodInterfaceNames] returns them.
	interfaces []string
	// missingAddresses has a key for each interface whose CNI ADD was answered. The value counts the
	// addresses that the ADD returned but that the journal lacks.
	missingAddresses map[string]int
	// mayLackGroupNetworks is set if the pod's namespace names a group of networks for its pods, and the
	// admission webhook may have failed to add those networks to this pod.
	mayLackGroupNetworks bool
	// allNICsHaveAsked is set once a sandbox has one of the pod's NICs, because DRANET asks for all of them before the
	// sandbox is made. The pod's status may be from before a reboot, so it stands in only if sandboxes cannot be searched.
	// If a claim has lost a request and no sandbox shows another NIC, as with DPDK, that request's address stays pinned.
	allNICsHaveAsked bool
}

func (w *Writer) cniAddProgressOf(pod *corev1.Pod, entries []lease.Entry) *cniAddProgress {
	s := &cniAddProgress{pod: pod, interfaces: holder.PodInterfaceNames(pod), missingAddresses: map[string]int{}}
	s.mayLackGroupNetworks = pod.Annotations[nadv1.NetworkAttachmentAnnot] == "" && w.HasNetworkGroup != nil && w.HasNetworkGroup(pod.Namespace)
	for _, e := range entries {
		if e.Answered() {
			if _, known := s.missingAddresses[e.Owner.Interface]; !known {
				s.missingAddresses[e.Owner.Interface] = e.Together
			}
			s.missingAddresses[e.Owner.Interface]--
		}
	}
	s.allNICsHaveAsked = w.FindInSandboxes == nil && cluster.PodAtOf(pod).Started && dranet.HasAnsweredNIC(entries)
	return s
}

// isInterfaceAddAnswered reports whether the ADD of an interface was answered, and all its addresses are in
// the journal.
func (s *cniAddProgress) isInterfaceAddAnswered(ifname string) bool {
	left, answered := s.missingAddresses[ifname]
	return answered && left <= 0
}

// isPodRunning reports whether the kubelet has reported a complete sandbox for the pod.
func (s *cniAddProgress) isPodRunning() bool { return s.pod.Status.PodIP != "" }

// allAddsDone reports whether each of the pod's interfaces has had its turn to ask for an address: the pod runs with
// the networks that it names, or the ADD of its last interface was answered.
func (s *cniAddProgress) allAddsDone() bool {
	lacksNetworks := selection.NamesNetworks(s.pod) && len(cluster.NetworkStatus(s.pod)) == 0
	if s.isPodRunning() && !lacksNetworks {
		return true
	}
	links, err := selection.Interfaces(s.pod)
	return err == nil && s.isInterfaceAddAnswered(links[len(links)-1])
}

// mayMoveToOtherInterface reports whether another interface of the pod may still request an address that was
// replaced on its original interface.
func (s *cniAddProgress) mayMoveToOtherInterface(a *lease.EndpointAddress) bool {
	if dranet.IsDRAInterfaceName(a.Interface) {
		return false
	}
	awaitsGroupNetwork := s.mayLackGroupNetworks && a.Interface != cluster.FirstInterface && a.Parked()
	return !s.allAddsDone() || awaitsGroupNetwork
}

// podReports reports whether the pod's status lists addr, or its annotation does so for an interface whose addresses
// the journal lacks. Without Multus, the annotation of a restored pod remains the copy from its backup.
func (s *cniAddProgress) podReports(addr netip.Addr) bool {
	return holder.IsInPodStatus(s.pod, addr) || slices.ContainsFunc(cluster.ReportedAddresses(s.pod), func(t lease.EndpointAddress) bool {
		return t.Addr == addr && !s.isInterfaceAddAnswered(t.Interface)
	})
}

// podNoLongerNeedsAddress reports whether the pod can do without an address that the journal does not list
// for the pod. That is the case if the address's network or NIC was removed from the pod's template, or if
// another IPAM serves the interface. A pod that merely started without Multus, DRANET or the webhook still
// needs the address.
func (s *cniAddProgress) podNoLongerNeedsAddress(a *lease.EndpointAddress) bool {
	_, partly := s.missingAddresses[a.Interface]
	switch {
	case partly || s.podReports(a.Addr):
		return false
	case cluster.ReportsTooManyAddresses(s.pod):
		return false
	case s.pod.Spec.HostNetwork:
		return s.isPodRunning()
	case dranet.IsDRAInterfaceName(a.Interface):
		return s.allNICsHaveAsked || s.podLacksResourceClaim(a.Interface)
	case s.mayLackGroupNetworks && a.Interface != cluster.FirstInterface:
		return false
	case holder.LacksInterface(s.interfaces, a.Interface):
		return s.allAddsDone()
	case !s.isPodRunning():
		return false
	}
	return len(cluster.NetworkStatus(s.pod)) > 0 || selection.NetworkOrPoolAnnotationKey(s.pod) == ""
}

// podLacksResourceClaim reports whether the pod has no ResourceClaim for a NIC of DRANET.
func (s *cniAddProgress) podLacksResourceClaim(ifname string) bool {
	allAreCached := len(s.pod.Spec.ResourceClaims) <= bounded.Interfaces
	return allAreCached && !slices.ContainsFunc(s.pod.Spec.ResourceClaims, func(c corev1.PodResourceClaim) bool {
		if dranet.MayBelongToResourceClaim(ifname, c.Name) {
			return true
		}
		return c.ResourceClaimName != nil && dranet.MayBelongToResourceClaim(ifname, *c.ResourceClaimName)
	})
}

// networksOf returns the interface, network and link of each address in an endpoint, sorted and without
// duplicates.
func networksOf(e *lease.Endpoint) (networks []string) {
	for _, a := range e.Addresses {
		if d, err := cluster.DecodeAddressConfig(a.Detail); err == nil && d.Network != "" {
			networks = append(networks, a.Interface+" "+d.Network+" "+d.Link)
		}
	}
	slices.Sort(networks)
	return slices.Compact(networks)
}

// samePodOwnerAndAddresses reports whether two endpoints show the same pod and owner with the same addresses.
func samePodOwnerAndAddresses(x, y *lease.Endpoint) bool {
	return x.PodUID == y.PodUID && x.Node == y.Node && x.Sticky == y.Sticky && x.EndsWith == y.EndsWith && x.OwnerKind == y.OwnerKind &&
		slices.Equal(sortedInterfaceAddresses(x), sortedInterfaceAddresses(y))
}

type interfaceAndAddress struct {
	ifname string
	addr   netip.Addr
}

func sortedInterfaceAddresses(e *lease.Endpoint) []interfaceAndAddress {
	var of []interfaceAndAddress
	for _, a := range e.Addresses {
		of = append(of, interfaceAndAddress{a.Interface, a.Addr})
	}
	slices.SortFunc(of, func(x, y interfaceAndAddress) int {
		if c := strings.Compare(x.ifname, y.ifname); c != 0 {
			return c
		}
		return x.addr.Compare(y.addr)
	})
	return of
}
