package forecast

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	schedulinghelper "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// Workload is a pod, or an object that makes pods.
type Workload struct {
	Kind, Namespace, Name string
	// Replicas is the number of pods that run at the same time. That of a DaemonSet is 1, unless the caller counts its nodes.
	Replicas     int64
	FirstOrdinal int64
	// Surges is set if an update ends no pod before a further one is ready.
	Surges bool
	// Recreates is set for a StatefulSet whose updates delete all its pods, including those that wait.
	Recreates bool
	// Partition and Revision are a StatefulSet's number of pods that are not updated, and the revision of its template.
	Partition int64
	Revision  string
	// MayKeepOtherAddresses is set if the pods may have kept addresses of other pools than they name.
	MayKeepOtherAddresses bool
	// IsHelper is set for an object that an operator owns, and for a hook of Helm. It may have annotations for other pods.
	IsHelper bool
	// Grows is set if an update raises Replicas.
	Grows bool
	// Nodes lists the nodes that are certain to get one of the pods.
	Nodes []*corev1.Node
	// Pods represent all pods of the workload.
	Pods []*corev1.Pod
}

// String returns the workload's kind and name.
func (w *Workload) String() string { return w.Kind + " " + w.Namespace + "/" + w.Name }

// HasNamedPods reports whether the names of the workload's pods are known in advance.
func (w *Workload) HasNamedPods() bool { return w.Kind == "StatefulSet" || w.Kind == "Pod" }

// SetPodsFromTemplate sets the field Pods. The pods of a StatefulSet differ by their ordinals, so its first and
// last pod represent all of them. Any other workload is represented by one pod with the workload's name.
func (w *Workload) SetPodsFromTemplate(apiVersion string, template *corev1.PodTemplateSpec) {
	pod := &corev1.Pod{ObjectMeta: *template.ObjectMeta.DeepCopy(), Spec: template.Spec}
	pod.Namespace, pod.Name = w.Namespace, w.Name
	pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: apiVersion, Kind: w.Kind, Name: w.Name, Controller: new(true)}}
	if w.Kind == "VirtualMachine" { // A machine's pod belongs to its instance, which has the same name.
		pod.OwnerReferences[0].Kind = identity.KindMachine
	}
	if w.Kind != "StatefulSet" {
		w.Pods = []*corev1.Pod{pod}
		return
	}
	w.Pods = []*corev1.Pod{w.podWithOrdinal(pod, w.FirstOrdinal)}
	if w.Replicas > 1 {
		w.Pods = append(w.Pods, w.podWithOrdinal(pod, w.FirstOrdinal+w.Replicas-1))
	}
}

// podWithOrdinal returns a copy of a pod, with the name and labels that a StatefulSet gives to an ordinal.
func (w *Workload) podWithOrdinal(template *corev1.Pod, ordinal int64) *corev1.Pod {
	pod := *template
	pod.Name = fmt.Sprintf("%s-%d", w.Name, ordinal)
	pod.Labels = labels.Merge(pod.Labels, labels.Set{appsv1.StatefulSetPodNameLabel: pod.Name, appsv1.PodIndexLabel: strconv.FormatInt(ordinal, 10)})
	return &pod
}

// MiddlePodsWithStaticAddresses returns the pods between the first and the last of a StatefulSet, as far as its
// annotation lists addresses for them. Each is a bare pod that names only its own addresses, so that the work
// stays linear in the length of the annotation. A pod that names a subnet keeps its owner, which decides its pool.
func (w *Workload) MiddlePodsWithStaticAddresses() iter.Seq[*corev1.Pod] {
	byInterface, err := selection.StaticAddressesByInterface(w.Pods[0].Annotations)
	if err != nil || w.Kind != "StatefulSet" {
		byInterface = nil
	}
	byOrdinal := map[int64]map[string][]netip.Addr{}
	for ifname, addrs := range byInterface {
		nextOrdinal := map[bool]int64{}
		for _, addr := range addrs {
			ordinal := nextOrdinal[addr.Is4()]
			nextOrdinal[addr.Is4()]++
			if ordinal <= w.FirstOrdinal || ordinal >= w.FirstOrdinal+w.Replicas-1 {
				continue
			}
			if byOrdinal[ordinal] == nil {
				byOrdinal[ordinal] = map[string][]netip.Addr{}
			}
			byOrdinal[ordinal][ifname] = append(byOrdinal[ordinal][ifname], addr)
		}
	}
	return func(yield func(*corev1.Pod) bool) { // Each pod has a copy of the annotations, so only one exists at a time.
		for _, ordinal := range slices.Sorted(maps.Keys(byOrdinal)) {
			pod := w.podWithOrdinal(w.Pods[0], ordinal)
			if application.SubnetAnnotationKey(pod.Annotations) == "" {
				own, _ := json.Marshal(byOrdinal[ordinal]) // Addresses always encode.
				pod.OwnerReferences, pod.Annotations = nil, maps.Clone(pod.Annotations)
				pod.Annotations[selection.AddressesAnnotation] = string(own)
			}
			if !yield(pod) {
				return
			}
		}
	}
}

// MayRunOn reports whether a node is the pod's, or one that the selector, affinity and tolerations of an unscheduled pod allow.
func MayRunOn(pod *corev1.Pod, node *corev1.Node) bool {
	if pod.Spec.NodeName != "" {
		return node.Name == pod.Spec.NodeName
	}
	return MayBeScheduledTo(pod, node)
}

// MayBeScheduledTo reports whether a pod's selector, affinity and tolerations allow a node. An invalid term matches no node.
func MayBeScheduledTo(pod *corev1.Pod, node *corev1.Node) bool {
	allowed, err := nodeaffinity.GetRequiredNodeAffinity(pod).Match(node)
	_, repelled := schedulinghelper.FindMatchingUntoleratedTaint(klog.Logger{}, node.Spec.Taints, pod.Spec.Tolerations, isBlockingAdminTaint, true)
	return err == nil && allowed && !repelled
}

// isBlockingAdminTaint reports whether a taint blocks scheduling and was set by an administrator. Kubernetes' own
// taints do not count, because they change with the state of the node.
func isBlockingAdminTaint(t *corev1.Taint) bool {
	return t.Effect != corev1.TaintEffectPreferNoSchedule && !strings.HasPrefix(t.Key, "node.kubernetes.io/")
}
