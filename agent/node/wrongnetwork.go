package node

import (
	"fmt"
	"slices"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// A pod gets a sandbox without its networks while Multus is not the runtime's first CNI configuration. That happens on a
// new node, and at each boot of a node that keeps its CNI directory in memory. After a boot, the pod's network status and
// the journal still describe the sandbox from before it.

// warnIfPodInWrongNetwork records an event if a pod has got a sandbox without the networks that it asks for. was is the
// pod's previous state, or nil.
func (a *Agent) warnIfPodInWrongNetwork(was, pod *corev1.Pod) {
	isSameSandbox := was != nil && cluster.PodAtOf(was).Started && was.Status.PodIP == pod.Status.PodIP
	if isSameSandbox || !cluster.PodAtOf(pod).Started || pod.Spec.HostNetwork || !cluster.WouldRecreateSandbox(pod) {
		return
	}
	asks := selection.NetworkOrPoolAnnotationKey(pod)
	if asks == "" || a.hasItsNetworks(pod, was != nil && cluster.HadSandbox(was)) {
		return
	}
	a.Events.Event(kube.PodReference(pod.Namespace, pod.Name, pod.UID), corev1.EventTypeWarning, "WrongNetwork", fmt.Sprintf(
		"the pod runs with %s, and without the network or pool that its annotation %s asks for: Multus was not ready on this node when it started. "+
			"Its kept addresses stay kept. Delete the pod, and the next one gets its network: kubectl delete pod %s -n %s",
		pod.Status.PodIP, asks, pod.Name, pod.Namespace))
}

// hasItsNetworks reports whether Multus has made the sandbox of a started pod, or was not needed for it. isRestart is set
// if the pod has just got that sandbox in place of another. Otherwise its whole status may be older than the journal.
func (a *Agent) hasItsNetworks(pod *corev1.Pod, isRestart bool) bool {
	entries, reported := a.lessee.OfPod(identity.RuntimePodUID(pod)), lease.Endpoint{Addresses: cluster.ReportedAddresses(pod)}
	if len(cluster.NetworkStatus(pod)) > 0 {
		// Some network plugins give a pod's next sandbox the same first address.
		isLeftOver := func(e lease.Entry) bool { return isRestart && reported.Has(e.Addr) && a.isWithoutSandbox(&e) }
		if !cluster.HasOutdatedNetworkStatus(pod) && !slices.ContainsFunc(entries, isLeftOver) {
			return true
		}
		if selection.NamesNetworks(pod) {
			return false
		}
	}
	// Holdfast may be the only network, or somebody has removed the status.
	needsOnlyFirst := pod.Annotations[nadv1.NetworkAttachmentAnnot] == ""
	isServed := func(e lease.Entry) bool {
		if e.Owner.Interface == cluster.FirstInterface {
			return needsOnlyFirst && holder.IsInPodStatus(pod, e.Addr)
		}
		return !a.isWithoutSandbox(&e)
	}
	isFromPool := func(r lease.EndpointAddress) bool {
		return needsOnlyFirst && holder.IsInPodStatus(pod, r.Addr) && a.pools.encodedGatewayAndRoutes(r.Addr) != nil
	}
	return slices.ContainsFunc(entries, isServed) || slices.ContainsFunc(reported.Addresses, isFromPool)
}

// isWithoutSandbox reports whether no ADD has asked for the address of an entry, or its sandboxes are known to have ended.
// The DEL of a sandbox from before a boot never comes if the runtime has lost Multus' configuration.
func (a *Agent) isWithoutSandbox(e *lease.Entry) bool {
	mayExist := func(container string) bool {
		return e.Netns[container] == "" || a.netns.existenceOfSandbox(e.Netns[container]) == sandboxPresent
	}
	return e.State != lease.Assigned || !slices.ContainsFunc(e.Sandboxes(), mayExist)
}
