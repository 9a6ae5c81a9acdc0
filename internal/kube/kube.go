package kube

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/gentype"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/typed"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
)

// These aliases name the typed client of each kind. The clients support every verb except server-side apply.
// The clients for TokenReview and SubjectAccessReview are only for creating.
type (
	Pods               = gentype.ClientWithList[*corev1.Pod, *corev1.PodList]
	Nodes              = gentype.ClientWithList[*corev1.Node, *corev1.NodeList]
	Namespaces         = gentype.ClientWithList[*corev1.Namespace, *corev1.NamespaceList]
	Secrets            = gentype.ClientWithList[*corev1.Secret, *corev1.SecretList]
	ConfigMaps         = gentype.ClientWithList[*corev1.ConfigMap, *corev1.ConfigMapList]
	Events             = gentype.ClientWithList[*corev1.Event, *corev1.EventList]
	Services           = gentype.ClientWithList[*corev1.Service, *corev1.ServiceList]
	VolumeClaims       = gentype.ClientWithList[*corev1.PersistentVolumeClaim, *corev1.PersistentVolumeClaimList]
	Volumes            = gentype.ClientWithList[*corev1.PersistentVolume, *corev1.PersistentVolumeList]
	EndpointSlices     = gentype.ClientWithList[*discoveryv1.EndpointSlice, *discoveryv1.EndpointSliceList]
	DaemonSets         = gentype.ClientWithList[*appsv1.DaemonSet, *appsv1.DaemonSetList]
	Deployments        = gentype.ClientWithList[*appsv1.Deployment, *appsv1.DeploymentList]
	Revisions          = gentype.ClientWithList[*appsv1.ControllerRevision, *appsv1.ControllerRevisionList]
	StatefulSets       = gentype.ClientWithList[*appsv1.StatefulSet, *appsv1.StatefulSetList]
	Leases             = gentype.ClientWithList[*coordinationv1.Lease, *coordinationv1.LeaseList]
	ServiceCIDRs       = gentype.ClientWithList[*networkingv1.ServiceCIDR, *networkingv1.ServiceCIDRList]
	ValidatingWebhooks = gentype.ClientWithList[*admissionregistrationv1.ValidatingWebhookConfiguration, *admissionregistrationv1.ValidatingWebhookConfigurationList]
	MutatingWebhooks   = gentype.ClientWithList[*admissionregistrationv1.MutatingWebhookConfiguration, *admissionregistrationv1.MutatingWebhookConfigurationList]
	TokenReviews       = gentype.Client[*authenticationv1.TokenReview]
	AccessReviews      = gentype.Client[*authorizationv1.SubjectAccessReview]
	Networks           = gentype.ClientWithList[*nadv1.NetworkAttachmentDefinition, *nadv1.NetworkAttachmentDefinitionList]
)

// Clients provides a typed client for each supported kind.
type Clients struct {
	groups map[schema.GroupVersion]typed.Group
}

// New returns clients that talk to the API server of config through httpClient,
// see [typed.NewGroup].
func New(config *rest.Config, httpClient *http.Client) (*Clients, error) {
	c := &Clients{groups: map[schema.GroupVersion]typed.Group{}}
	for gv, add := range map[schema.GroupVersion]func(*runtime.Scheme) error{
		admissionregistrationv1.SchemeGroupVersion: admissionregistrationv1.AddToScheme,
		appsv1.SchemeGroupVersion:                  appsv1.AddToScheme,
		authenticationv1.SchemeGroupVersion:        authenticationv1.AddToScheme,
		authorizationv1.SchemeGroupVersion:         authorizationv1.AddToScheme,
		coordinationv1.SchemeGroupVersion:          coordinationv1.AddToScheme,
		corev1.SchemeGroupVersion:                  corev1.AddToScheme,
		discoveryv1.SchemeGroupVersion:             discoveryv1.AddToScheme,
		networkingv1.SchemeGroupVersion:            networkingv1.AddToScheme,
		ipamclaim.GroupVersion():                   ipamclaim.AddToScheme,
		nadv1.SchemeGroupVersion:                   nadv1.AddToScheme,
	} {
		var err error
		if c.groups[gv], err = typed.NewGroup(config, httpClient, gv, add); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// REST returns an untyped client, for requests that give an absolute path on the API server.
func (c *Clients) REST() rest.Interface { return c.groups[corev1.SchemeGroupVersion].REST }

// Pods returns the client for pods in a namespace. An empty namespace means all namespaces, here and in the
// other methods.
func (c *Clients) Pods(namespace string) *Pods {
	return typed.Kind[corev1.Pod, corev1.PodList](c.groups[corev1.SchemeGroupVersion], "pods", namespace)
}

// Nodes returns the client for Node.
func (c *Clients) Nodes() *Nodes {
	return typed.Kind[corev1.Node, corev1.NodeList](c.groups[corev1.SchemeGroupVersion], "nodes", "")
}

// Namespaces returns the client for Namespace.
func (c *Clients) Namespaces() *Namespaces {
	return typed.Kind[corev1.Namespace, corev1.NamespaceList](c.groups[corev1.SchemeGroupVersion], "namespaces", "")
}

// Secrets returns the client for Secret.
func (c *Clients) Secrets(namespace string) *Secrets {
	return typed.Kind[corev1.Secret, corev1.SecretList](c.groups[corev1.SchemeGroupVersion], "secrets", namespace)
}

// ConfigMaps returns the client for ConfigMap.
func (c *Clients) ConfigMaps(namespace string) *ConfigMaps {
	return typed.Kind[corev1.ConfigMap, corev1.ConfigMapList](c.groups[corev1.SchemeGroupVersion], "configmaps", namespace)
}

// Events returns the client for Event.
func (c *Clients) Events(namespace string) *Events {
	return typed.Kind[corev1.Event, corev1.EventList](c.groups[corev1.SchemeGroupVersion], "events", namespace)
}

// Services returns the client for Service.
func (c *Clients) Services(namespace string) *Services {
	return typed.Kind[corev1.Service, corev1.ServiceList](c.groups[corev1.SchemeGroupVersion], "services", namespace)
}

// VolumeClaims returns the client for PersistentVolumeClaim.
func (c *Clients) VolumeClaims(namespace string) *VolumeClaims {
	return typed.Kind[corev1.PersistentVolumeClaim, corev1.PersistentVolumeClaimList](c.groups[corev1.SchemeGroupVersion], "persistentvolumeclaims", namespace)
}

// Volumes returns the client for PersistentVolume.
func (c *Clients) Volumes() *Volumes {
	return typed.Kind[corev1.PersistentVolume, corev1.PersistentVolumeList](c.groups[corev1.SchemeGroupVersion], "persistentvolumes", "")
}

// EndpointSlices returns the client for EndpointSlice.
func (c *Clients) EndpointSlices(namespace string) *EndpointSlices {
	return typed.Kind[discoveryv1.EndpointSlice, discoveryv1.EndpointSliceList](c.groups[discoveryv1.SchemeGroupVersion], "endpointslices", namespace)
}

// Deployments returns the client for Deployment.
func (c *Clients) Deployments(namespace string) *Deployments {
	return typed.Kind[appsv1.Deployment, appsv1.DeploymentList](c.groups[appsv1.SchemeGroupVersion], "deployments", namespace)
}

// DaemonSets returns the client for DaemonSet.
func (c *Clients) DaemonSets(namespace string) *DaemonSets {
	return typed.Kind[appsv1.DaemonSet, appsv1.DaemonSetList](c.groups[appsv1.SchemeGroupVersion], "daemonsets", namespace)
}

// Revisions returns the client for ControllerRevision.
func (c *Clients) Revisions(namespace string) *Revisions {
	return typed.Kind[appsv1.ControllerRevision, appsv1.ControllerRevisionList](
		c.groups[appsv1.SchemeGroupVersion], "controllerrevisions", namespace)
}

// StatefulSets returns the client for StatefulSet.
func (c *Clients) StatefulSets(namespace string) *StatefulSets {
	return typed.Kind[appsv1.StatefulSet, appsv1.StatefulSetList](c.groups[appsv1.SchemeGroupVersion], "statefulsets", namespace)
}

// Leases returns the client for Lease.
func (c *Clients) Leases(namespace string) *Leases {
	return typed.Kind[coordinationv1.Lease, coordinationv1.LeaseList](c.groups[coordinationv1.SchemeGroupVersion], "leases", namespace)
}

// ServiceCIDRs returns the client for ServiceCIDR.
func (c *Clients) ServiceCIDRs() *ServiceCIDRs {
	return typed.Kind[networkingv1.ServiceCIDR, networkingv1.ServiceCIDRList](c.groups[networkingv1.SchemeGroupVersion], "servicecidrs", "")
}

// NetworkPolicies returns the client for NetworkPolicy.
func (c *Clients) NetworkPolicies(namespace string) *gentype.ClientWithList[*networkingv1.NetworkPolicy, *networkingv1.NetworkPolicyList] {
	return typed.Kind[networkingv1.NetworkPolicy, networkingv1.NetworkPolicyList](c.groups[networkingv1.SchemeGroupVersion], "networkpolicies", namespace)
}

// ValidatingWebhooks returns the client for ValidatingWebhookConfiguration.
func (c *Clients) ValidatingWebhooks() *ValidatingWebhooks {
	return typed.Kind[admissionregistrationv1.ValidatingWebhookConfiguration, admissionregistrationv1.ValidatingWebhookConfigurationList](
		c.groups[admissionregistrationv1.SchemeGroupVersion], "validatingwebhookconfigurations", "")
}

// MutatingWebhooks returns the client for MutatingWebhookConfiguration.
func (c *Clients) MutatingWebhooks() *MutatingWebhooks {
	return typed.Kind[admissionregistrationv1.MutatingWebhookConfiguration, admissionregistrationv1.MutatingWebhookConfigurationList](
		c.groups[admissionregistrationv1.SchemeGroupVersion], "mutatingwebhookconfigurations", "")
}

// TokenReviews returns the client for TokenReview.
func (c *Clients) TokenReviews() *TokenReviews {
	return typed.Single[authenticationv1.TokenReview](c.groups[authenticationv1.SchemeGroupVersion], "tokenreviews")
}

// AccessReviews returns the client for SubjectAccessReview.
func (c *Clients) AccessReviews() *AccessReviews {
	return typed.Single[authorizationv1.SubjectAccessReview](c.groups[authorizationv1.SchemeGroupVersion], "subjectaccessreviews")
}

// Networks returns the client for NetworkAttachmentDefinition (Kubernetes Network Custom Resource Definition
// De-facto Standard, version 1). If the kind is not installed, the client's requests fail.
func (c *Clients) Networks(namespace string) *Networks {
	return typed.Kind[nadv1.NetworkAttachmentDefinition, nadv1.NetworkAttachmentDefinitionList](
		c.groups[nadv1.SchemeGroupVersion], "network-attachment-definitions", namespace)
}

// IPAMClaims returns the client for IPAMClaim.
func (c *Clients) IPAMClaims(namespace string) *gentype.ClientWithList[*ipamclaim.IPAMClaim, *ipamclaim.IPAMClaimList] {
	return typed.Kind[ipamclaim.IPAMClaim, ipamclaim.IPAMClaimList](c.groups[ipamclaim.GroupVersion()], "ipamclaims", namespace)
}

// ListPageSize is the number of objects in one page of a list, unless [metav1.ListOptions].Limit is set.
const ListPageSize = 500

// ForEachListed calls visit for each object that list returns. It fetches page by page, so that listing a large
// cluster needs little memory. T is the item type of the list L, such as *corev1.Pod.
func ForEachListed[T any, L runtime.Object](ctx context.Context, list func(context.Context, metav1.ListOptions) (L, error), o metav1.ListOptions, visit func(T)) error {
	o.Limit = cmp.Or(o.Limit, ListPageSize)
	_, err := bounded.List(ctx, list, o, func(item T) bool {
		visit(item)
		return true
	})
	return err
}

// Patcher is a typed client that can patch objects of type T.
type Patcher[T any] interface {
	Patch(ctx context.Context, name string, pt types.PatchType, data []byte, o metav1.PatchOptions, subresources ...string) (T, error)
}

// PatchField merges a value into one field of an object, such as metadata.finalizers or spec.taints. The API
// server answers with a conflict if the object has changed since it was read.
func PatchField[T any](ctx context.Context, client Patcher[T], object metav1.Object, field string, value any) (changed T, err error) {
	section, name, _ := strings.Cut(field, ".")
	patch := map[string]map[string]any{"metadata": {}}
	patch[section] = map[string]any{name: value}
	patch["metadata"]["resourceVersion"] = object.GetResourceVersion()
	body, err := json.Marshal(patch)
	if err != nil {
		return changed, err
	}
	return client.Patch(ctx, object.GetName(), types.MergePatchType, body, metav1.PatchOptions{})
}
