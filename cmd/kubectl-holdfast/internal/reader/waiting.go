package reader

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/diagnose/refusal"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// WaitingPod is a pod whose last attempt to get its network has failed.
type WaitingPod struct {
	Namespace string    `json:"namespace"`
	Pod       string    `json:"pod"`
	Node      string    `json:"node"`
	Since     time.Time `json:"since"`
	Cause     string    `json:"cause"`
}

// WaitingPods returns the new pods that have got no network, the oldest first. An empty namespace means all.
func (r *Reader) WaitingPods(ctx context.Context, namespace string) ([]WaitingPod, error) {
	waiting, where := []WaitingPod{}, "all namespaces"
	if namespace != metav1.NamespaceAll {
		where = "namespace " + namespace
	}
	pods, err := r.pods(ctx, namespace, field("status.phase", string(corev1.PodPending)), "")
	if err != nil {
		return waiting, r.explainAPIError("the pods of "+where, err)
	}
	pods = slices.DeleteFunc(pods, func(pod *corev1.Pod) bool {
		return pod.Spec.NodeName == "" || pod.DeletionTimestamp != nil || !cluster.AwaitsAddress(pod)
	})
	if len(pods) == 0 {
		return waiting, nil
	}
	events, err := r.events(ctx, namespace, field("reason", refusal.KubeletReason))
	if err != nil {
		return waiting, r.explainAPIError("the events of "+where, err)
	}
	eventsOf, explainer := map[types.UID][]*corev1.Event{}, refusal.NewExplainer()
	for _, e := range events {
		eventsOf[e.InvolvedObject.UID] = append(eventsOf[e.InvolvedObject.UID], e)
	}
	for _, pod := range pods {
		if last, ok := explainer.Latest(eventsOf[pod.UID]); ok {
			waiting = append(waiting, WaitingPod{pod.Namespace, pod.Name, pod.Spec.NodeName, pod.CreationTimestamp.UTC(), last.Cause})
		}
	}
	slices.SortStableFunc(waiting, func(x, y WaitingPod) int { return x.Since.Compare(y.Since) })
	return waiting, nil
}

// PodRefusal says why an attempt to give a pod its network has failed.
type PodRefusal struct {
	// Pod is namespace/name. Text is empty if no attempt has failed.
	Pod, Text string
	// At is the time of the event. TimedOutAt is that of a later attempt which has failed for a passing cause, or zero.
	At, TimedOutAt time.Time
}

// lastRefusal returns the last lasting cause in the events of a waiting pod, or else the last passing one. The result is
// empty if the operator may not read events.
func (r *Reader) lastRefusal(ctx context.Context, pod *corev1.Pod) PodRefusal {
	if !cluster.AwaitsAddress(pod) || pod.Spec.NodeName == "" {
		return PodRefusal{}
	}
	events, _ := r.events(ctx, pod.Namespace, field("involvedObject.uid", string(pod.UID)))
	if last, ok := refusal.NewExplainer().Latest(events); ok {
		return PodRefusal{pod.Namespace + "/" + pod.Name, last.String(), last.At, last.TimedOutAt}
	}
	return PodRefusal{}
}
