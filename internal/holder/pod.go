package holder

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Pod is a pod that may have addresses, without all that does not matter for them.
type Pod struct {
	Namespace, Name, UID, Node string
	// Addresses are those of its status, see [OfPod].
	Addresses []lease.EndpointAddress
	// Reported is how many of the first addresses its kubelet has reported. The others are from the annotation of Multus.
	Reported int
	// IPAMClaims are the names of the claims that it refers to.
	IPAMClaims []string
	// HasSandbox is false if the pod needs another sandbox. Its status has the addresses of the last one.
	HasSandbox bool
}

// PodOf returns a pod, ok only if it may have addresses of its own. The pod's owner can write the annotation
// of Multus, so that counts only for a pod on a node, for no more interfaces than the pod has, and for one address of
// each IP version on each.
func PodOf(p *corev1.Pod) (of Pod, ok bool) {
	if !cluster.MayHaveAddresses(p) {
		return Pod{}, false
	}
	_, without := cluster.WithoutSandbox(p)
	of = Pod{Namespace: p.Namespace, Name: p.Name, UID: string(p.UID), Node: p.Spec.NodeName, HasSandbox: !without}
	of.IPAMClaims = slices.Collect(maps.Values(selection.IPAMClaims(p)))
	interfaces, err := selection.Interfaces(p)
	if err != nil {
		interfaces = interfaces[:0]
	}
	type place struct {
		ifname string
		is4    bool
	}
	seen, counted := map[place]bool{}, map[string]bool{}
	for _, a := range cluster.Told(p) {
		at := place{a.Interface, a.Addr.Is4()}
		if IsReported(p, a.Addr) {
			of.Reported++
		} else if of.Node == "" || seen[at] || !counted[a.Interface] && len(counted) >= max(len(interfaces), 1) {
			continue
		}
		seen[at], counted[a.Interface] = true, true
		if !lease.IsInterface(a.Interface) || strings.Contains(a.Interface, ":") {
			a.Interface = noInterface
		}
		of.Addresses = append(of.Addresses, a)
	}
	return of, true
}

// noInterface stands for a name in the annotation of Multus that no link can have.
const noInterface = "unknown"

// IsReported reports whether a pod's kubelet has written an address to its status.
func IsReported(p *corev1.Pod, addr netip.Addr) bool {
	return slices.ContainsFunc(p.Status.PodIPs, func(ip corev1.PodIP) bool { is, _ := netip.ParseAddr(ip.IP); return is == addr })
}

// Interfaces returns the interfaces that a pod asks for or has, or nothing if they are not known.
func Interfaces(p *corev1.Pod) []string {
	interfaces, err := selection.Interfaces(p)
	if err != nil {
		return nil
	}
	for _, s := range cluster.NetworkStatus(p) { // the annotation may have changed since
		interfaces = append(interfaces, s.Interface)
	}
	if len(p.Spec.ResourceClaims) > 0 {
		interfaces = append(interfaces, dranet.NICPrefix)
	}
	return interfaces
}

// LacksInterface reports whether a pod with these [Interfaces] never asks for an interface. One with ResourceClaims may
// have any card.
func LacksInterface(interfaces []string, ifname string) bool {
	if dranet.IsNIC(ifname) {
		ifname = dranet.NICPrefix
	}
	return len(interfaces) > 0 && !slices.Contains(interfaces, ifname)
}

// Evidence returns the claim of the pod on an address, without any evidence.
func (p *Pod) Evidence(a lease.EndpointAddress) Evidence {
	return Evidence{
		Addr: a.Addr, PodUID: p.UID, Node: p.Node,
		Holder: lease.Identity{Namespace: p.Namespace, Pod: p.Name, Interface: a.Interface, Kind: lease.KindPod},
	}
}

// OfPod returns the claims by the status of a pod.
func OfPod(p *Pod) []Evidence {
	all := make([]Evidence, 0, len(p.Addresses))
	for i, a := range p.Addresses {
		c := p.Evidence(a)
		c.InStatus, c.Unverified = p.HasSandbox, i >= p.Reported
		all = append(all, c)
	}
	return all
}
