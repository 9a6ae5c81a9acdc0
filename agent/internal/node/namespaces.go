package node

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/metadata"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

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
