package manager

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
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

// awaitEvent waits for an event of a Node or pool.
func (s *server) awaitEvent(t *testing.T, object, reason, text string) {
	t.Helper()
	apitest.Eventually(t, func() string {
		of := metav1.ListOptions{FieldSelector: "involvedObject.name=" + object + ",reason=" + reason}
		var messages []string
		for _, e := range apitest.Must[*corev1.EventList](t)(s.kube.CoreV1().Events("default").List(t.Context(), of)).Items {
			if strings.Contains(e.Message, text) {
				return ""
			}
			messages = append(messages, e.Message)
		}
		return fmt.Sprintf("no event %s of %s says %q: %q", reason, object, text, messages)
	})
}

// createDeletedPool creates a pool with finalizers, calls use, and deletes the pool.
func (s *server) createDeletedPool(t *testing.T, name, network string, use func(), finalizers ...string) types.UID {
	t.Helper()
	pool := apitest.Must[*v2beta1.SpiderIPPool](t)(s.kinds.IPPools().Create(t.Context(), &v2beta1.SpiderIPPool{
		Name: name, Finalizers: finalizers,
		Spec: v2beta1.IPPoolSpec{Subnet: network + ".0.0/16", IPs: v2beta1.Ranges{network + ".0.1"}},
	}, metav1.CreateOptions{}))
	use()
	if err := s.kinds.IPPools().Delete(t.Context(), name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	return pool.UID
}

func prunedPool(t *testing.T, s *server) {
	s.createDeletedPool(t, "pruned", "10.140", func() {
		s.endpointOf(t, "of-pruned", "pruned", netip.MustParseAddr("10.140.0.1"))
		s.poolSays(t, "pruned", 1, 1, "{"+s.allocation(t, "10.140.0.1", "of-pruned")[1:]+"}")
	}, v2beta1.Finalizer)
	s.awaitEvent(t, "pruned", "DeletionWaits", "kubectl holdfast show pool/pruned")
	s.awaitEvent(t, "pruned", "DeletionWaits", "kubectl annotate spiderippool pruned holdfast.dev/keep-pool=true")
}

func poolWithAnotherFinalizer(t *testing.T, s *server) {
	const other = "example.com/backup"
	patch := func(name string, kind types.PatchType, body string) {
		apitest.Must[*v2beta1.SpiderIPPool](t)(s.kinds.IPPools().Patch(t.Context(), name, kind, []byte(body), metav1.PatchOptions{}))
	}
	used := s.createDeletedPool(t, "both", "10.141", func() {
		s.endpointOf(t, "of-both", "both", netip.MustParseAddr("10.141.0.1"))
		s.poolSays(t, "both", 1, 1, "{"+s.allocation(t, "10.141.0.1", "of-both")[1:]+"}")
	}, other, v2beta1.Finalizer)
	unused := s.createDeletedPool(t, "only-other", "10.142", func() {}, other)
	for name, deleted := range map[string]types.UID{"both": used, "only-other": unused} {
		patch(name, types.MergePatchType, `{"metadata":{"annotations":{"holdfast.dev/keep-pool":"true"}}}`)
		s.awaitEvent(t, name, "PoolNotKept", other)
		patch(name, types.JSONPatchType, `[{"op": "remove", "path": "/metadata/finalizers/0"}]`)
		apitest.Eventually(t, func() string {
			if is, err := s.kinds.IPPools().Get(t.Context(), name, metav1.GetOptions{}); err != nil || is.UID == deleted {
				return fmt.Sprintf("pool %s is not recreated: %v", name, err)
			}
			return ""
		})
	}
}
