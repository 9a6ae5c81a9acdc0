package kube

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/record"
)

// Record returns client-go's recorder of events, which works until ctx ends. Nothing waits for an event: the
// recorder writes it in the background, and repeats the write while the API server does not answer. The
// events name the node as their source, empty for the controller. Their objects are references, such as
// [PodReference] returns.
func Record(ctx context.Context, client *Clients, node string) record.EventRecorder {
	b := record.NewBroadcaster(record.WithContext(ctx))
	b.StartRecordingToSink(sink{ctx, client})
	return b.NewRecorder(runtime.NewScheme(), corev1.EventSource{Component: "holdfast", Host: node})
}

// PodReference returns the reference to a pod.
func PodReference(namespace, name string, uid types.UID) *corev1.ObjectReference {
	return &corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: namespace, Name: name, UID: uid}
}

// NodeReference returns the reference to a Node.
func NodeReference(name, uid string) *corev1.ObjectReference {
	return &corev1.ObjectReference{APIVersion: "v1", Kind: "Node", Name: name, UID: types.UID(uid)}
}

// sink is a [record.EventSink], whose methods take no context.
type sink struct {
	ctx    context.Context
	client *Clients
}

// Create stores a new event.
func (s sink) Create(e *corev1.Event) (*corev1.Event, error) {
	return s.client.Events(e.Namespace).Create(s.ctx, e, metav1.CreateOptions{})
}

// Update replaces an event.
func (s sink) Update(e *corev1.Event) (*corev1.Event, error) {
	return s.client.Events(e.Namespace).Update(s.ctx, e, metav1.UpdateOptions{})
}

// Patch increases the count of an event.
func (s sink) Patch(old *corev1.Event, patch []byte) (*corev1.Event, error) {
	return s.client.Events(old.Namespace).Patch(s.ctx, old.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{})
}
