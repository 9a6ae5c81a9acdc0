package cluster

import (
	"cmp"
	"net/netip"
	"slices"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/lease"
)

// FirstInterface is the interface whose addresses appear in a pod's status.podIPs.
const FirstInterface = "eth0"

// ReportedAddresses returns the addresses that are reported for a pod's last sandbox. Only Addr and Interface
// are set in each element. The sources are the pod's status and Multus' network-status annotation
// (multi-network specification 1.3, section 5). If the sandbox has ended ([NeedsNewSandbox]), another pod may
// have the addresses by now. The annotation is unverified, because the pod's owner can write it: see package
// holder.
//
// The annotation's addresses count only up to a limit. A caller that releases an address because it is missing
// here first asks [ReportsTooManyAddresses].
func ReportedAddresses(pod *corev1.Pod) []lease.EndpointAddress {
	reported, _ := readReportedAddresses(pod)
	return reported
}

// ReportsTooManyAddresses reports whether [ReportedAddresses] leaves addresses out. The pod may then have any address.
func ReportsTooManyAddresses(pod *corev1.Pod) bool {
	_, incomplete := readReportedAddresses(pod)
	return incomplete
}

func readReportedAddresses(pod *corev1.Pod) (reported []lease.EndpointAddress, incomplete bool) {
	seen := map[netip.Addr]bool{}
	add := func(ifname string, ips ...string) {
		var ofVersion [2]int
		for _, ip := range ips {
			addr, err := netip.ParseAddr(ip)
			count := &ofVersion[addr.BitLen()/128]
			switch {
			case err != nil || seen[addr]:
			case *count == bounded.ReportedPerInterface || len(reported) == bounded.ReportedAddresses:
				incomplete = true
			default:
				seen[addr], *count = true, *count+1
				reported = append(reported, lease.EndpointAddress{Interface: ifname, Addr: addr})
			}
		}
	}
	for _, ip := range pod.Status.PodIPs {
		add(FirstInterface, ip.IP)
	}
	for _, s := range NetworkStatus(pod) {
		add(cmp.Or(s.Interface, FirstInterface), s.IPs...)
	}
	return reported, incomplete
}

// InterfaceStatus is an element of Multus' network-status annotation.
type InterfaceStatus struct {
	Interface string
	IPs       []string
	MAC       string
}

// NetworkStatus parses Multus' network-status annotation, which has one element for each interface of the
// pod. It returns nil if the annotation is missing or invalid.
func NetworkStatus(pod *corev1.Pod) (all []InterfaceStatus) {
	if bounded.Evidence(pod.Annotations[nadv1.NetworkStatusAnnot], &all) != nil {
		return nil
	}
	return all
}

// NetworkStatusLacksPodIP reports whether Multus' network-status annotation is about another sandbox than the pod's
// status: it gives the first interface addresses, and lists none of the pod's IPs. Multus leaves the annotation when a
// sandbox ends.
func NetworkStatusLacksPodIP(pod *corev1.Pod) (hasOther bool) {
	for _, s := range NetworkStatus(pod) {
		for _, ip := range s.IPs {
			if slices.Contains(pod.Status.PodIPs, corev1.PodIP{IP: ip}) {
				return false
			}
			hasOther = hasOther || cmp.Or(s.Interface, FirstInterface) == FirstInterface
		}
	}
	return hasOther
}
