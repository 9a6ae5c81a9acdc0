package node

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/metadata"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// ownNode is the agent's own Node: its labels by a watch, its state by quorum reads.
type ownNode struct {
	client   *kube.Clients
	name     string
	informer watch.Informer[*corev1.Node]
}

func newOwnNode(client *kube.Clients, name string) *ownNode {
	ofName := func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector(metav1.ObjectNameField, name).String()
	}
	return &ownNode{client: client, name: name, informer: watch.New(client.Nodes(), &corev1.Node{},
		watch.Options[*corev1.Node]{Narrow: ofName, Slim: slimNode})}
}

// slimNode drops a node's status but for its addresses: its list of images alone has kilobytes,
// and changes every few minutes.
func slimNode(node *corev1.Node) { node.Status = corev1.NodeStatus{Addresses: node.Status.Addresses} }

// cached returns the node as the watch shows it, nil for none.
func (n *ownNode) cached() *corev1.Node {
	node, _ := n.informer.Get(n.name)
	return node
}

// read is a quorum read of the node.
func (n *ownNode) read(ctx context.Context) (*corev1.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	return n.client.Nodes().Get(ctx, n.name, metav1.GetOptions{})
}

// namespaces caches the metadata of all namespaces.
type namespaces struct {
	informer watch.Informer[*metav1.PartialObjectMetadata]
}

func newNamespaces(client metadata.Interface) *namespaces {
	return &namespaces{informer: watch.New(client.Resource(corev1.SchemeGroupVersion.WithResource("namespaces")),
		&metav1.PartialObjectMetadata{}, watch.Options[*metav1.PartialObjectMetadata]{})}
}

// get returns the metadata of a namespace.
func (n *namespaces) get(name string) (*metav1.PartialObjectMetadata, error) {
	namespace, ok := n.informer.Get(name)
	if !ok {
		return nil, fmt.Errorf("the agent's watch does not show namespace %s yet", name)
	}
	return namespace, nil
}

// namesGroup reports whether a namespace names a group of networks, which the webhook adds to its pods.
func (n *namespaces) namesGroup(name string) bool {
	namespace, ok := n.informer.Get(name)
	return !ok || metav1.HasAnnotation(namespace.ObjectMeta, v2beta1.AnnotationRDMAGroup) || metav1.HasAnnotation(namespace.ObjectMeta, v2beta1.AnnotationNetworkGroup)
}
