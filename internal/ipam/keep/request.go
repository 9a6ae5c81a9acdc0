package keep

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// RequestStage says what has come of the workload for which an endpoint from an export or a backup requests addresses. A
// workload that is still to come and one that has gone look alike, so the controller notes the stage in the endpoint.
type RequestStage int

// These are the stages, in their order.
const (
	// OwnerAwaited means that the StatefulSet or virtual machine does not exist.
	OwnerAwaited RequestStage = iota
	// OwnerCame means that the StatefulSet exists, and does not want the pod.
	OwnerCame
	// PodWanted means that a pod is to come.
	PodWanted
)

// RequestStageAnnotation is the annotation of a SpiderEndpoint that has the furthest stage of its request.
const RequestStageAnnotation = "holdfast.dev/request-stage"

// Note returns the value of [RequestStageAnnotation]. It includes the endpoint's UID, so a restored copy begins anew.
func (s RequestStage) Note(endpoint metav1.Object) string {
	return [...]string{"OwnerAwaited", "OwnerCame", "PodWanted"}[s] + "/" + string(endpoint.GetUID())
}

// NotedStage returns the furthest stage that the request of an endpoint has reached.
func NotedStage(endpoint metav1.Object) RequestStage {
	stage := PodWanted
	for stage > OwnerAwaited && endpoint.GetAnnotations()[RequestStageAnnotation] != stage.Note(endpoint) {
		stage--
	}
	return stage
}

// Stage returns the present stage of the request for a name.
func (f *Facts) Stage(name string) RequestStage {
	switch {
	case f.IsWanted(name):
		return PodWanted
	case f.Set != nil && f.Set.Exists:
		return OwnerCame
	}
	return OwnerAwaited
}
