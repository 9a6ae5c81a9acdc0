// Package cluster keeps the names that earlier releases exported for blocks and endpoints in the API server.
//
// Deprecated: the code is in internal/kube/cluster.
package cluster

import (
	"context"
	"encoding/json"
	"net/http"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Deprecated: these types are internal to Holdfast.
type (
	Client = cluster.Client
	Detail = cluster.AddressConfig
	Route  = cluster.Route
	Routes = cluster.RouteLabelFuncs
)

// Deprecated: these constants are internal to Holdfast.
const (
	FirstInterface  = cluster.FirstInterface
	WriteAnnotation = cluster.WriteNonceAnnotation
)

// Deprecated: Answers is internal to Holdfast.
func Answers(node *corev1.Node) bool { return cluster.IsKubeletReporting(node) }

// Deprecated: AwaitsAddress is internal to Holdfast.
func AwaitsAddress(pod *corev1.Pod) bool { return cluster.AwaitsAddress(pod) }

// Deprecated: Config is internal to Holdfast.
func Config(base *rest.Config, userAgent string) *rest.Config {
	return cluster.NewRESTConfig(base, userAgent)
}

// Deprecated: DecodeDetail is internal to Holdfast.
func DecodeDetail(raw json.RawMessage) (Detail, error) { return cluster.DecodeAddressConfig(raw) }

// Deprecated: Ended is internal to Holdfast.
func Ended(pod *corev1.Pod) bool { return cluster.HasTerminalPhase(pod) }

// Deprecated: EndpointsOn is internal to Holdfast.
func EndpointsOn(ctx context.Context, kinds *crds.Clients, node string, o metav1.ListOptions) (*v2beta1.SpiderEndpointList, error) {
	return cluster.ListEndpointsOnNode(ctx, kinds, node, o)
}

// Deprecated: EndsWith is internal to Holdfast.
func EndsWith(stored *v2beta1.SpiderEndpoint) lease.Reference {
	return cluster.NonPodOwnerOfEndpoint(stored)
}

// Deprecated: Finished is internal to Holdfast.
func Finished(pod *corev1.Pod) bool { return cluster.AllContainersFinished(pod) }

// Deprecated: FromSpiderEndpoint is internal to Holdfast.
func FromSpiderEndpoint(stored *v2beta1.SpiderEndpoint) (lease.Endpoint, error) {
	return cluster.FromSpiderEndpoint(stored)
}

// Deprecated: GoesOn is internal to Holdfast.
func GoesOn(pod *corev1.Pod) bool { return cluster.WouldRecreateSandbox(pod) }

// Deprecated: HadSandbox is internal to Holdfast.
func HadSandbox(pod *corev1.Pod) bool { return cluster.HadSandbox(pod) }

// Deprecated: IgnoreNotFound is internal to Holdfast.
func IgnoreNotFound(err error) error { return cluster.IgnoreNotFound(err) }

// Deprecated: IsHeld is internal to Holdfast.
func IsHeld(e *v2beta1.SpiderEndpoint) bool { return cluster.IsBlockedBySpiderpoolFinalizer(e) }

// Deprecated: LesseeSelector is internal to Holdfast.
func LesseeSelector(nodeUID string) string { return cluster.BlockSelectorForNode(nodeUID) }

// Deprecated: MayHaveAddresses is internal to Holdfast.
func MayHaveAddresses(pod *corev1.Pod) bool { return cluster.MayHaveAddresses(pod) }

// Deprecated: NetworkStatus is internal to Holdfast.
func NetworkStatus(pod *corev1.Pod) []nadv1.NetworkStatus {
	var all []nadv1.NetworkStatus
	if bounded.Evidence(pod.Annotations[nadv1.NetworkStatusAnnot], &all) != nil {
		return nil
	}
	return all
}

// Deprecated: NeverRestarts is internal to Holdfast.
func NeverRestarts(pod *corev1.Pod) bool { return cluster.HasEndedPermanently(pod) }

// Deprecated: New is internal to Holdfast.
func New(config *rest.Config, httpClient *http.Client) (*Client, error) {
	return cluster.New(config, httpClient)
}

// Deprecated: NodeReady is internal to Holdfast.
func NodeReady(node *corev1.Node) corev1.ConditionStatus { return cluster.NodeReadyStatus(node) }

// Deprecated: OutOfService is internal to Holdfast.
func OutOfService(node *corev1.Node) bool { return cluster.HasOutOfServiceTaint(node) }

// Deprecated: PodsOn is internal to Holdfast.
func PodsOn(ctx context.Context, client *kube.Clients, node string) ([]corev1.Pod, error) {
	pods, err := client.Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + node})
	if err != nil {
		return nil, err
	}
	return pods.Items, nil
}

// Deprecated: Told is internal to Holdfast.
func Told(pod *corev1.Pod) []lease.EndpointAddress { return cluster.ReportedAddresses(pod) }

// Deprecated: WithoutSandbox is internal to Holdfast.
func WithoutSandbox(pod *corev1.Pod) (since metav1.Time, without bool) {
	return cluster.NeedsNewSandbox(pod)
}
