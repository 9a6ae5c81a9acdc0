package manager

import (
	"fmt"
	"net/netip"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// endpointOfSpiderpool deletes a pod whose endpoint has Spiderpool's finalizer.
func endpointOfSpiderpool(t *testing.T, s *server) {
	s.endpointOf(t, "old-web", "", netip.MustParseAddr("10.61.0.1"))
	endpoints := s.kinds.Endpoints("default")
	apitest.Must[*v2beta1.SpiderEndpoint](t)(endpoints.Patch(t.Context(), "old-web", types.MergePatchType,
		[]byte(`{"metadata":{"finalizers":["`+v2beta1.Finalizer+`"]}}`), metav1.PatchOptions{}))
	s.deletePod(t, "old-web")
	if err := endpoints.Delete(t.Context(), "old-web", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err) // there is no garbage collector here
	}
	apitest.Eventually(t, func() string {
		e, err := endpoints.Get(t.Context(), "old-web", metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return ""
		}
		return fmt.Sprintf("the endpoint is still there: %+v, %v", e, err)
	})
}

// ownedPool has a pool that belongs to a SpiderSubnet and to something else.
func ownedPool(t *testing.T, s *server) {
	other := metav1.OwnerReference{APIVersion: "v1", Kind: "Node", Name: "n", UID: "u"}
	apitest.Must[*v2beta1.SpiderIPPool](t)(s.kinds.IPPools().Create(t.Context(), &v2beta1.SpiderIPPool{
		Name: "owned", OwnerReferences: []metav1.OwnerReference{
			{APIVersion: v2beta1.GroupVersion().String(), Kind: "SpiderSubnet", Name: "s", UID: "s"}, other},
		Spec: v2beta1.IPPoolSpec{Subnet: "10.62.0.0/16", IPs: []string{"10.62.0.1"}},
	}, metav1.CreateOptions{}))
	apitest.Eventually(t, func() string {
		p, err := s.kinds.IPPools().Get(t.Context(), "owned", metav1.GetOptions{})
		if err != nil || len(p.OwnerReferences) != 1 || p.OwnerReferences[0] != other {
			return fmt.Sprintf("the pool's owners are %+v, %v, want %+v alone", p.OwnerReferences, err, other)
		}
		return ""
	})
}
