// Package typed creates typed clients for single kinds. client-go's clientset
// covers all kinds of Kubernetes, and their types take a quarter of an agent's
// memory.
package typed

import (
	"fmt"
	"net/http"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/gentype"
	"k8s.io/client-go/rest"
)

// Group is a client for one version of an API group. [NewGroup] creates one.
type Group struct {
	// REST is a client for absolute paths and for paths relative to the API group.
	REST rest.Interface

	parameterCodec runtime.ParameterCodec
}

// NewGroup returns a client for a version of an API group on the API server of
// config. Several groups can share httpClient, which rest.HTTPClientFor
// creates. add registers the group's kinds in a scheme. Each group has its own
// rate limit from config.
func NewGroup(config *rest.Config, httpClient *http.Client, gv schema.GroupVersion, add func(*runtime.Scheme) error) (Group, error) {
	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, schema.GroupVersion{Version: "v1"}) // Errors arrive as a v1 Status.
	if err := add(scheme); err != nil {
		return Group{}, fmt.Errorf("create a client for %s: %w", gv, err)
	}
	c := rest.CopyConfig(config)
	c.GroupVersion = &gv
	c.APIPath = "/apis"
	if gv.Group == "" {
		c.APIPath = "/api"
	}
	c.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	c.ContentType, c.AcceptContentTypes = "", "" // Kind chooses the content types.
	client, err := rest.RESTClientForConfigAndClient(c, httpClient)
	if err != nil {
		return Group{}, fmt.Errorf("create a client for %s: %w", gv, err)
	}
	return Group{REST: client, parameterCodec: runtime.NewParameterCodec(scheme)}, nil
}

// object constrains a type parameter to *T for an API type T, and list to *L for a list type L.
type (
	apiObjectPointer[T any] interface {
		*T
		runtime.Object
		metav1.Object
	}
	apiListPointer[L any] interface {
		*L
		runtime.Object
	}
)

// Kind returns the client for a resource of the API group, such as "pods". The client supports every verb
// except apply. Pass an empty namespace for all namespaces, or for a cluster-scoped resource. The client uses
// protobuf if the kind supports it. Custom resources do not.
func Kind[T, L any, PT apiObjectPointer[T], PL apiListPointer[L]](g Group, resource, namespace string) *gentype.ClientWithList[PT, PL] {
	var options []gentype.Option[PT]
	if _, ok := any(PT(new(T))).(runtime.ProtobufMarshaller); ok {
		options = append(options, gentype.PrefersProtobuf[PT]())
	}
	return gentype.NewClientWithList(resource, g.REST, g.parameterCodec, namespace,
		func() PT { return new(T) }, func() PL { return new(L) }, options...)
}

// Single returns the client for a cluster-scoped resource that cannot be listed, such as "tokenreviews".
func Single[T any, PT apiObjectPointer[T]](g Group, resource string) *gentype.Client[PT] {
	return gentype.NewClient(resource, g.REST, g.parameterCodec, "", func() PT { return new(T) })
}
