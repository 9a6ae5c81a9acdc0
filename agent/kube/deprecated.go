// Package kube keeps the names that earlier releases exported for the clients of Kubernetes' own kinds.
//
// Deprecated: the code is in internal/kube.
package kube

import (
	"context"
	"net/http"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// Deprecated: these types are internal to Holdfast.
type (
	AccessReviews      = kube.AccessReviews
	Clients            = kube.Clients
	ConfigMaps         = kube.ConfigMaps
	DaemonSets         = kube.DaemonSets
	Events             = kube.Events
	Leases             = kube.Leases
	MutatingWebhooks   = kube.MutatingWebhooks
	Namespaces         = kube.Namespaces
	Networks           = kube.Networks
	Nodes              = kube.Nodes
	Pods               = kube.Pods
	Revisions          = kube.Revisions
	Secrets            = kube.Secrets
	ServiceCIDRs       = kube.ServiceCIDRs
	StatefulSets       = kube.StatefulSets
	TokenReviews       = kube.TokenReviews
	ValidatingWebhooks = kube.ValidatingWebhooks
)

// Deprecated: PageSize is internal to Holdfast.
const PageSize = kube.ListPageSize

// Deprecated: Each is internal to Holdfast.
func Each[T any, L runtime.Object](ctx context.Context, list func(context.Context, metav1.ListOptions) (L, error), o metav1.ListOptions, do func(T)) error {
	return kube.ForEachListed[T, L](ctx, list, o, do)
}

// Deprecated: New is internal to Holdfast.
func New(config *rest.Config, httpClient *http.Client) (*Clients, error) {
	return kube.New(config, httpClient)
}

// Deprecated: NodeReference is internal to Holdfast.
func NodeReference(name, uid string) *corev1.ObjectReference { return kube.NodeReference(name, uid) }

// Deprecated: Patch is internal to Holdfast.
func Patch[T any](ctx context.Context, client kube.Patcher[T], read metav1.Object, field string, value any) (changed T, err error) {
	return kube.PatchField[T](ctx, client, read, field, value)
}

// Deprecated: PodReference is internal to Holdfast.
func PodReference(namespace, name string, uid types.UID) *corev1.ObjectReference {
	return kube.PodReference(namespace, name, uid)
}

// Deprecated: Record is internal to Holdfast.
func Record(ctx context.Context, client *Clients, node string) record.EventRecorder {
	return kube.NewEventRecorder(ctx, client, node)
}
