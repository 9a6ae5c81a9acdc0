package dns

import (
	"crypto/sha256"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// annotatedService is the decoded form of a Service that asks for slices.
type annotatedService struct {
	// Service has the object's identity. Unless there are obstacles, it also has the fields that slices depend on.
	*corev1.Service
	request request
	// Obstacles keep the Service from having slices, and warnings do not.
	obstacles, warnings []problem
}

// decodeService returns nil for a Service that is missing, is being deleted, or asks for nothing.
func decodeService(stored *corev1.Service) *annotatedService {
	if stored == nil || stored.DeletionTimestamp != nil || !asksForSlices(stored) {
		return nil
	}
	s := &annotatedService{Service: &corev1.Service{ObjectMeta: bounded.Meta(&stored.ObjectMeta)}, warnings: findMisplacedKeys(stored)}
	if s.obstacles = checkSize(stored); len(s.obstacles) == 0 {
		s.request, s.obstacles = parseRequest(stored)
	}
	if spec := &stored.Spec; len(s.obstacles) == 0 {
		s.Labels, s.Spec = stored.Labels, corev1.ServiceSpec{
			Ports: spec.Ports, ClusterIP: spec.ClusterIP, IPFamilies: spec.IPFamilies,
			PublishNotReadyAddresses: spec.PublishNotReadyAddresses, TrafficDistribution: spec.TrafficDistribution,
		}
	}
	return s
}

// slimServiceMetadata keeps the identity of a Service, and whether it asks for slices.
func slimServiceMetadata(service *metav1.PartialObjectMetadata) {
	asks := asksForSlices(service)
	if service.ObjectMeta = bounded.Meta(&service.ObjectMeta); asks {
		service.Annotations = map[string]string{sourceAnnotation: ""}
	}
}

// slimSourceSlice drops what is not copied from a slice of Kubernetes, which has all labels of its Service.
func slimSourceSlice(s *discoveryv1.EndpointSlice) {
	s.ObjectMeta = bounded.Meta(&s.ObjectMeta)
	if len(s.Ports) > bounded.ServicePorts { // Such a source is refused.
		s.Ports = nil
	}
	for i := range s.Endpoints {
		e := &s.Endpoints[i]
		e.Addresses, e.Hints, e.DeprecatedTopology = nil, nil, nil
	}
}

// writtenSlice is the decoded form of one of this package's slices. Its size depends on neither the pods nor the
// Service. The metadata has the identity, and the annotations and finalizers of others.
type writtenSlice struct {
	metav1.TypeMeta
	metav1.ObjectMeta
	digest [sha256.Size]byte
}

func decodeWrittenSlice(stored *discoveryv1.EndpointSlice) *writtenSlice {
	s := &writtenSlice{ObjectMeta: bounded.Meta(&stored.ObjectMeta), digest: digestOf(stored)}
	s.Annotations, s.Finalizers = stored.Annotations, stored.Finalizers
	return s
}

// DeepCopyObject implements [runtime.Object].
func (s *writtenSlice) DeepCopyObject() runtime.Object {
	return &writtenSlice{s.TypeMeta, *s.DeepCopy(), s.digest}
}

// digestOf returns a hash of the fields that this package writes.
func digestOf(s *discoveryv1.EndpointSlice) [sha256.Size]byte {
	content := discoveryv1.EndpointSlice{Labels: s.Labels, OwnerReferences: s.OwnerReferences, Ports: s.Ports, Endpoints: s.Endpoints}
	encoded, _ := content.Marshal() // The generated encoder sorts maps, and cannot fail for these fields.
	return sha256.Sum256(encoded)
}
