package admission

import (
	"cmp"
	"context"
	"net/http"
	"time"

	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// affinityTimeout is how long the webhook works on a pod. The API server waits for one second.
	affinityTimeout = 900 * time.Millisecond
	// Pods arrive in bursts, and a pod that has to queue gets no affinity. So the size of the concurrent requests
	// is limited, and not their number. Each counts as at least minAffinityRequestBytes.
	maxAffinityBytesInFlight = 32 << 20
	minAffinityRequestBytes  = 64 << 10
)

// Placer computes the node affinity of pods.
type Placer struct {
	// Place returns a new pod with the node affinity for its addresses.
	Place func(context.Context, *corev1.Pod) (placed *corev1.Pod, warnings []string, err error)
	// KeepAdded returns an update of a pod with the node affinity that was added to its stored version.
	KeepAdded func(update, stored *corev1.Pod) *corev1.Pod
}

// affinityRequestBytes returns how much of maxAffinityBytesInFlight a request takes.
func affinityRequestBytes(r *http.Request) int64 {
	if r.ContentLength < 0 { // The length is unknown.
		return maxRequestBodyBytes
	}
	return min(max(r.ContentLength, minAffinityRequestBytes), maxRequestBodyBytes)
}

// admitWithAffinity adds node affinity to a new pod. It admits every pod: after any failure the pod stays as it
// is, and its creator gets a warning.
func (h *Handler) admitWithAffinity(ctx context.Context, q *admissionv1.AdmissionRequest) (*admissionv1.AdmissionResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, affinityTimeout)
	defer cancel()
	response, err := decideGuarded(ctx, q, h.patchAffinity)
	if err != nil {
		h.config.Log.Warn("a pod gets no node affinity", "kind", q.Kind.Kind, "name", q.Namespace+"/"+q.Name, "err", err)
		return &admissionv1.AdmissionResponse{Allowed: true, Warnings: []string{"the pod gets no node affinity for its addresses: " + err.Error()}}, nil
	}
	return response, nil
}

func (h *Handler) patchAffinity(ctx context.Context, q *admissionv1.AdmissionRequest) (response *admissionv1.AdmissionResponse, err error) {
	response = &admissionv1.AdmissionResponse{Allowed: true}
	pod, err := decodeForAffinity(q.Object.Raw)
	if err != nil {
		return nil, err
	}
	changed := pod
	switch {
	case isPodCreation(q): // The new affinity replaces any that the pod was copied with.
		pod.Namespace = q.Namespace
		if pod.Name == "" { // The API server generates the name later. Only its form matters here.
			const longestPrefix = 58
			pod.Name = pod.GenerateName[:min(len(pod.GenerateName), longestPrefix)] + "xxxxx"
		}
		changed, response.Warnings, err = h.config.Affinity.Place(ctx, pod)
	case q.Operation == admissionv1.Update:
		var stored *corev1.Pod
		if stored, err = decodeForAffinity(q.OldObject.Raw); err == nil {
			changed = h.config.Affinity.KeepAdded(pod, stored)
		}
	}
	if err != nil {
		return nil, err
	}
	return responseWithPatch(response, affinityPatch(pod, changed))
}

// decodeForAffinity decodes the fields of a pod that its node affinity depends on. Hundreds of pods are served at
// once, and a whole spec takes many times the memory of its text.
func decodeForAffinity(raw []byte) (*corev1.Pod, error) {
	stored, err := decode[struct {
		Metadata metav1.ObjectMeta
		Spec     struct {
			NodeName    string
			HostNetwork bool
			Affinity    *struct{ NodeAffinity *corev1.NodeAffinity }
		}
	}](raw)
	if err != nil {
		return nil, err
	}
	pod := &corev1.Pod{ObjectMeta: stored.Metadata, Spec: corev1.PodSpec{NodeName: stored.Spec.NodeName, HostNetwork: stored.Spec.HostNetwork}}
	if pod.ManagedFields = nil; stored.Spec.Affinity != nil {
		pod.Spec.Affinity = &corev1.Affinity{NodeAffinity: stored.Spec.Affinity.NodeAffinity}
	}
	return pod, nil
}

// affinityPatch returns the operations that give a pod the node affinity and the annotations of changed. They
// leave the other kinds of affinity alone, which may have fields that this program does not know.
func affinityPatch(pod, changed *corev1.Pod) (operations []Operation) {
	if !equality.Semantic.DeepEqual(pod.Annotations, changed.Annotations) {
		operations = append(operations, addOperation("/metadata/annotations", changed.Annotations))
	}
	nodesOf := func(pod *corev1.Pod) corev1.NodeAffinity {
		return *cmp.Or(cmp.Or(pod.Spec.Affinity, &corev1.Affinity{}).NodeAffinity, &corev1.NodeAffinity{})
	}
	nodes := nodesOf(changed)
	switch {
	case equality.Semantic.DeepEqual(nodesOf(pod), nodes):
		return operations
	case pod.Spec.Affinity == nil:
		return append(operations, addOperation("/spec/affinity", corev1.Affinity{NodeAffinity: &nodes}))
	}
	return append(operations, addOperation("/spec/affinity/nodeAffinity", nodes))
}
