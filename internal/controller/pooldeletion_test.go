package controller

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/apitest"
)

// stayingPool is deleted while a pod has an address of it, had back, and deleted with the pod.
func stayingPool(t *testing.T, s *server) {
	spec := v2beta1.IPPoolSpec{Subnet: "10.19.0.0/16", IPs: []string{"10.19.0.1-10.19.0.9"}}
	s.pool(t, "staying", spec)
	s.endpointOf(t, "stays", "staying", netip.MustParseAddr("10.19.0.1"))
	pod := apitest.Must[*corev1.Pod](t)(s.kube.CoreV1().Pods("default").Get(t.Context(), "stays", metav1.GetOptions{}))
	one := fmt.Sprintf(`{"10.19.0.1":{"pod":"default/stays","podUid":"%s"}}`, pod.UID)
	s.poolSays(t, "staying", 9, 1, one)
	remove := func() (uid types.UID) {
		t.Helper()
		apitest.Eventually(t, func() string {
			is := apitest.Must[*v2beta1.SpiderIPPool](t)(s.kinds.IPPools().Get(t.Context(), "staying", metav1.GetOptions{}))
			uid = is.UID
			if !slices.Contains(is.Finalizers, v2beta1.Finalizer) {
				return "a pool in use has no finalizer"
			}
			return ""
		})
		if err := s.kinds.IPPools().Delete(t.Context(), "staying", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		return uid
	}
	first := remove()
	s.endpointOf(t, "stays-too", "staying", netip.MustParseAddr("10.19.0.2")) // from before the deletion
	if is := s.poolSays(t, "staying", 9, 2, one[:len(one)-1]+s.allocation(t, "10.19.0.2", "stays-too")+"}"); is.UID != first || is.DeletionTimestamp == nil {
		t.Errorf("the pool is %+v, want it deleted and there", is.ObjectMeta)
	}
	patch := []byte(`{"metadata":{"annotations":{"holdfast.dev/keep-pool":"true"}}}`)
	apitest.Must[*v2beta1.SpiderIPPool](t)(s.kinds.IPPools().Patch(t.Context(), "staying", types.MergePatchType, patch, metav1.PatchOptions{}))
	apitest.Eventually(t, func() string {
		is, err := s.kinds.IPPools().Get(t.Context(), "staying", metav1.GetOptions{})
		if err != nil || is.UID == first || is.DeletionTimestamp != nil || len(is.Annotations) > 0 || !slices.Equal(is.Spec.IPs, spec.IPs) {
			return fmt.Sprintf("the pool is %+v, %v", is, err)
		}
		return ""
	})
	remove()
	for _, name := range []string{"stays", "stays-too"} {
		s.deletePod(t, name)
		if err := s.kinds.Endpoints("default").Delete(t.Context(), name, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	apitest.Eventually(t, func() string { return s.poolGone(t, "staying") })
}

// allocation is a further address in the status of a pool.
func (s *server) allocation(t *testing.T, addr, pod string) string {
	t.Helper()
	is := apitest.Must[*corev1.Pod](t)(s.kube.CoreV1().Pods("default").Get(t.Context(), pod, metav1.GetOptions{}))
	return fmt.Sprintf(`,%q:{"pod":"default/%s","podUid":"%s"}`, addr, pod, is.UID)
}
