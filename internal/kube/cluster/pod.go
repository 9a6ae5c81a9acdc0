package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"net/netip"
	"slices"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/lease"
)

// PodsOn returns the pods bound to the node of a name by a quorum read, whatever
// their phase and their namespace. The error is the API server's.
func PodsOn(ctx context.Context, client *kube.Clients, node string) ([]corev1.Pod, error) {
	pods, err := client.Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{
		FieldSelector: fields.OneTermEqualSelector("spec.nodeName", node).String(),
	})
	if err != nil {
		return nil, err
	}
	return pods.Items, nil
}

// FirstInterface is the interface whose addresses a pod's status has.
const FirstInterface = "eth0"

// Told returns the addresses of a pod's last sandbox, with their interface and without
// detail. They come from the pod's status and from the annotation of Multus (multi-network
// specification 1.3, section 5). If the sandbox has ended ([WithoutSandbox]), another pod may
// have them by now. The pod's owner can write the annotation: see package claims.
func Told(pod *corev1.Pod) []lease.EndpointAddress {
	var told []lease.EndpointAddress
	tell := func(ifname, ip string) {
		addr, err := netip.ParseAddr(ip)
		if err == nil && !slices.ContainsFunc(told, func(a lease.EndpointAddress) bool { return a.Addr == addr }) {
			told = append(told, lease.EndpointAddress{Interface: ifname, Addr: addr})
		}
	}
	for _, ip := range pod.Status.PodIPs {
		tell(FirstInterface, ip.IP)
	}
	for _, s := range NetworkStatus(pod) {
		for _, ip := range s.IPs {
			tell(cmp.Or(s.Interface, FirstInterface), ip)
		}
	}
	return told
}

// NetworkStatus returns the annotation of Multus: one element for each interface of the pod.
// It returns nil if the annotation is missing or invalid.
func NetworkStatus(pod *corev1.Pod) []nadv1.NetworkStatus {
	var all []nadv1.NetworkStatus
	if json.Unmarshal([]byte(pod.Annotations[nadv1.NetworkStatusAnnot]), &all) != nil {
		return nil
	}
	return all
}

// The questions that the programs ask about a pod. They differ in what they make of a pod that is being
// deleted, and of one whose phase says that it is over: the pod garbage collector sets the phase Failed on
// the pods of nodes that do not answer, where containers may still run. pod_test.go has the answers for
// each state of a pod.

// AwaitsAddress reports whether an ADD of the pod may be about to come.
func AwaitsAddress(pod *corev1.Pod) bool {
	return !pod.Spec.HostNetwork && GoesOn(pod) && pod.Status.PodIP == ""
}

// GoesOn reports whether the pod gets another sandbox after the end of one.
func GoesOn(pod *corev1.Pod) bool { return pod.DeletionTimestamp == nil && !Ended(pod) }

// Ended reports whether the phase of the pod is one of the last two. Its containers may run all the same.
func Ended(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
}

// NeverRestarts reports whether the pod has ended, and its restart policy or its eviction allows no other sandbox.
func NeverRestarts(pod *corev1.Pod) bool {
	if pod.Status.Phase == corev1.PodSucceeded {
		return pod.Spec.RestartPolicy != corev1.RestartPolicyAlways
	}
	return pod.Status.Phase == corev1.PodFailed && (pod.Spec.RestartPolicy == corev1.RestartPolicyNever || pod.Status.Reason == "Evicted")
}

// Finished reports whether no container of the pod runs or will run: it has ended, and each container has
// a status that says so.
func Finished(pod *corev1.Pod) bool {
	if !Ended(pod) {
		return false
	}
	ended := map[string]bool{}
	for _, s := range pod.Status.ContainerStatuses {
		ended[s.Name] = s.State.Terminated != nil
	}
	for _, container := range pod.Spec.Containers {
		if !ended[container.Name] {
			return false
		}
	}
	return !slices.ContainsFunc(slices.Concat(pod.Status.InitContainerStatuses, pod.Status.EphemeralContainerStatuses), isRunning)
}

// MayHaveAddresses reports whether the pod may use addresses of its own, also while it is being deleted.
func MayHaveAddresses(pod *corev1.Pod) bool { return !pod.Spec.HostNetwork && !Finished(pod) }

// HadSandbox reports whether the pod has or had a sandbox by its status (KEP-3085). The status of a pod
// that the kubelet has rejected says only that it has failed.
func HadSandbox(pod *corev1.Pod) bool {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReadyToStartContainers && c.Status == corev1.ConditionTrue {
			return true
		}
	}
	started := func(s corev1.ContainerStatus) bool { return s.ContainerID != "" }
	return len(pod.Status.PodIPs) > 0 || pod.Status.Phase == corev1.PodRunning ||
		slices.ContainsFunc(slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses), started)
}

// WithoutSandbox reports whether, according to its kubelet, the pod needs a new sandbox
// (KEP-3085) and no container of it runs, and since when by the kubelet's clock. The condition
// alone does not show that there is no sandbox: it is false too if the last one is not ready,
// if its containers run on, and if several are ready. The status keeps naming the addresses of
// the last sandbox.
func WithoutSandbox(pod *corev1.Pod) (since metav1.Time, without bool) {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReadyToStartContainers {
			all := slices.Concat(pod.Status.ContainerStatuses, pod.Status.InitContainerStatuses, pod.Status.EphemeralContainerStatuses)
			return c.LastTransitionTime, c.Status == corev1.ConditionFalse && !slices.ContainsFunc(all, isRunning)
		}
	}
	return metav1.Time{}, false
}

func isRunning(s corev1.ContainerStatus) bool { return s.State.Running != nil }
