package node

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/metadata"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// localNodeCache gives access to the Node that this agent runs on. An informer provides the labels, and
// quorum reads provide an up-to-date copy.
type localNodeCache struct {
	client   *kube.Clients
	name     string
	informer watch.Informer[*corev1.Node]
}

func newLocalNodeCache(client *kube.Clients, name string) *localNodeCache {
	ofName := func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector(metav1.ObjectNameField, name).String()
	}
	return &localNodeCache{client: client, name: name, informer: watch.New(client.Nodes(), &corev1.Node{},
		watch.Options[*corev1.Node]{Narrow: ofName, Slim: dropUnusedNodeFields})}
}

// dropUnusedNodeFields drops everything but the addresses from a Node's status. The list of images alone
// takes kilobytes, and changes every few minutes.
func dropUnusedNodeFields(node *corev1.Node) {
	node.Status = corev1.NodeStatus{Addresses: node.Status.Addresses}
}

// cached returns the Node from the informer's cache, or nil if it is not there.
func (n *localNodeCache) cached() *corev1.Node {
	node, _ := n.informer.Get(n.name)
	return node
}

// fetch gets the Node from the API server with a quorum read.
func (n *localNodeCache) fetch(ctx context.Context) (*corev1.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	return n.client.Nodes().Get(ctx, n.name, metav1.GetOptions{})
}

// namespaceCache caches the metadata of all namespaces.
type namespaceCache struct {
	informer watch.Informer[*metav1.PartialObjectMetadata]
}

func newNamespaceCache(client metadata.Interface) *namespaceCache {
	return &namespaceCache{informer: watch.New(client.Resource(corev1.SchemeGroupVersion.WithResource("namespaces")),
		&metav1.PartialObjectMetadata{}, watch.Options[*metav1.PartialObjectMetadata]{
			Slim: func(n *metav1.PartialObjectMetadata) { n.ObjectMeta = bounded.NamespaceMeta(&n.ObjectMeta) },
		})}
}

// get returns the metadata of a namespace.
func (n *namespaceCache) get(name string) (*metav1.PartialObjectMetadata, error) {
	namespace, ok := n.informer.Get(name)
	if !ok {
		return nil, fmt.Errorf("the agent's watch does not show namespace %s yet", name)
	}
	return namespace, nil
}

// mayHaveNetworkGroupAnnotation reports whether a namespace is annotated with a group of networks, which the
// webhook adds to its pods. It also returns true for a namespace that is not cached, because the annotation
// cannot be ruled out.
func (n *namespaceCache) mayHaveNetworkGroupAnnotation(name string) bool {
	namespace, ok := n.informer.Get(name)
	return !ok || metav1.HasAnnotation(namespace.ObjectMeta, v2beta1.AnnotationRDMAGroup) ||
		metav1.HasAnnotation(namespace.ObjectMeta, v2beta1.AnnotationNetworkGroup)
}
