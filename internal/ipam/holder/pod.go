package holder

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Pod holds the facts about a pod that matter for its addresses.
type Pod struct {
	Namespace, Name, UID, Node string
	// Machine is the name of the virtual machine that the pod runs, or empty.
	Machine string
	// Addresses lists the addresses in the pod's status and in Multus' network-status annotation.
	Addresses []lease.EndpointAddress
	// Reported is the number of leading elements of Addresses that the kubelet has reported. The others come
	// from an annotation that a tenant can write.
	Reported int
	// IPAMClaims lists the names of the IPAMClaims that the pod refers to.
	IPAMClaims []string
	// HasSandbox is false if the pod has not started yet, or needs a new sandbox. The status of the latter lists
	// the last sandbox's addresses.
	HasSandbox bool
	// AwaitsSubnet is set for a restored pod that names a subnet and has not started. Its addresses are a request.
	AwaitsSubnet bool
}

// PodOf extracts the facts about a pod's addresses. ok is false if the pod cannot have addresses of its own.
//
// A tenant can write Multus' network-status annotation, so its use is limited. The annotation is ignored
// unless the pod is bound to a node. It may list only as many interfaces as the pod requests, each with one
// address per IP version.
func PodOf(p *corev1.Pod) (of Pod, ok bool) {
	if !cluster.MayHaveAddresses(p) {
		return Pod{}, false
	}
	of = Pod{Namespace: p.Namespace, Name: p.Name, UID: string(p.UID), Node: p.Spec.NodeName, HasSandbox: cluster.HasSandbox(p)}
	of.AwaitsSubnet = identity.IsRestored(p) && !cluster.HadSandbox(p) && application.SubnetAnnotationKey(p.Annotations) != ""
	of.Machine, _ = identity.VirtualMachineNameOf(p)
	of.IPAMClaims = slices.Collect(maps.Values(selection.IPAMClaimNamesByInterface(p)))
	interfaces, err := selection.Interfaces(p)
	requested := max(len(interfaces), 1)
	if bounded.IsExceeded(err) { // Multus has served interfaces whose number is unknown.
		requested = bounded.ReportedAddresses
	}
	type slot struct {
		ifname string
		is4    bool
	}
	seen, counted := map[slot]bool{}, map[string]bool{}
	for _, a := range cluster.ReportedAddresses(p) {
		at := slot{a.Interface, a.Addr.Is4()}
		isSurplusInterface := !counted[a.Interface] && len(counted) >= requested
		if IsInPodStatus(p, a.Addr) {
			of.Reported++
		} else if of.Node == "" || seen[at] || isSurplusInterface {
			continue
		}
		seen[at], counted[a.Interface] = true, true
		if !lease.IsInterface(a.Interface) || strings.Contains(a.Interface, ":") {
			a.Interface = unknownInterfaceName
		}
		of.Addresses = append(of.Addresses, a)
	}
	return of, true
}

// PodOnUnreachableNode decodes a pod whose kubelet no longer reports. Such a pod may have a sandbox, with any
// address that its status or Multus' annotation lists.
func PodOnUnreachableNode(p *corev1.Pod) Pod {
	of := Pod{Namespace: p.Namespace, Name: p.Name, UID: string(p.UID), Node: p.Spec.NodeName, HasSandbox: true, Addresses: cluster.ReportedAddresses(p)}
	for _, a := range of.Addresses {
		if IsInPodStatus(p, a.Addr) {
			of.Reported++
		}
	}
	return of
}

// unknownInterfaceName replaces an invalid interface name in Multus' annotation.
const unknownInterfaceName = "unknown"

// IsInPodStatus reports whether a pod's kubelet has written an address to its status.
func IsInPodStatus(p *corev1.Pod, addr netip.Addr) bool {
	return slices.ContainsFunc(p.Status.PodIPs, func(ip corev1.PodIP) bool { is, _ := netip.ParseAddr(ip.IP); return is == addr })
}

// PodInterfaceNames returns the interfaces that a pod asks for or has, or nothing if they are not known.
func PodInterfaceNames(p *corev1.Pod) []string {
	interfaces, err := selection.Interfaces(p)
	if err != nil {
		return nil
	}
	for _, s := range cluster.NetworkStatus(p) { // The networks annotation may have changed since the ADD.
		interfaces = append(interfaces, s.Interface)
	}
	if len(p.Spec.ResourceClaims) > 0 {
		interfaces = append(interfaces, dra.InterfaceNamePrefix)
	}
	return interfaces
}

// LacksInterface reports whether a pod will never ask for the interface ifname. interfaces is the result of
// [PodInterfaceNames] for the pod. A pod with ResourceClaims may ask for any NIC from DRANET.
func LacksInterface(interfaces []string, ifname string) bool {
	if dra.IsInterface(ifname) {
		ifname = dra.InterfaceNamePrefix
	}
	return len(interfaces) > 0 && !slices.Contains(interfaces, ifname)
}

// WeakestEvidenceFor returns an Evidence that names the pod as the holder of an address. None of its
// confirming flags, such as Pinned or InStatus, is set.
func (p *Pod) WeakestEvidenceFor(a lease.EndpointAddress) Evidence {
	return Evidence{
		Addr: a.Addr, PodUID: p.UID, Node: p.Node,
		Holder: lease.Holder{Kind: lease.HolderPod, Namespace: p.Namespace, Name: p.Name, Interface: a.Interface},
	}
}

// EvidenceFromPod returns one Evidence for each address in the pod's status or network-status annotation.
func EvidenceFromPod(p *Pod) []Evidence {
	all := make([]Evidence, 0, len(p.Addresses))
	for i, a := range p.Addresses {
		e := p.WeakestEvidenceFor(a)
		e.InStatus, e.Unverified = p.HasSandbox, i >= p.Reported
		all = append(all, e)
	}
	return all
}
