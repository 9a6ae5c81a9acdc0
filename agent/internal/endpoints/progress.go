package endpoints

import (
	"net/netip"
	"slices"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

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

func (f *facts) addProgress(entries []lessee.Entry) *cniAddProgress {
	pod := f.pod
	s := &cniAddProgress{pod: pod, interfaces: holder.PodInterfaceNames(pod), missingAddresses: map[string]int{}}
	s.mayLackGroupNetworks = pod.Annotations[nadv1.NetworkAttachmentAnnot] == "" && f.hasNetworkGroup != nil && f.hasNetworkGroup(pod.Namespace)
	for _, e := range entries {
		if e.Answered() {
			if _, known := s.missingAddresses[e.Owner.Interface]; !known {
				s.missingAddresses[e.Owner.Interface] = e.Together
			}
			s.missingAddresses[e.Owner.Interface]--
		}
	}
	s.allNICsHaveAsked = !f.canSearchSandboxes && cluster.PodAtOf(pod).Started && dra.HasAnsweredNIC(entries)
	return s
}

// isInterfaceAddAnswered reports whether the ADD of an interface was answered, and the journal has all its addresses.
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
	if dra.IsInterface(a.Interface) {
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
	case partly || s.podReports(a.Addr) || cluster.ReportsTooManyAddresses(s.pod):
		return false
	case s.pod.Spec.HostNetwork:
		return s.isPodRunning()
	case dra.IsInterface(a.Interface):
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

func (s *cniAddProgress) podLacksResourceClaim(ifname string) bool {
	allAreCached := len(s.pod.Spec.ResourceClaims) <= bounded.Interfaces
	return allAreCached && !slices.ContainsFunc(s.pod.Spec.ResourceClaims, func(c corev1.PodResourceClaim) bool {
		return dra.MayBelongToResourceClaim(ifname, c.Name) ||
			c.ResourceClaimName != nil && dra.MayBelongToResourceClaim(ifname, *c.ResourceClaimName)
	})
}
