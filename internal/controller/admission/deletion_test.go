package admission_test

import (
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// deletions deletes pools, and expects a warning if pods use them. The controller removes the finalizer, which is not
// here.
func (s *server) deletions(t *testing.T, _ *server) {
	for i, test := range []struct {
		name string
		// use has a pod with the address of the pool.
		use       func(t *testing.T, pod, pool, addr string)
		finalizer bool
		// warning is a part of the warning, empty for none.
		warning string
	}{
		{"of nobody", func(*testing.T, string, string, string) {}, true, ""},
		{"of a pod", s.running, true, "1 pod has addresses of the pool (default/deletion-1): it stays until they have gone"},
		{"with the way back", s.running, true, "kubectl annotate spiderippool deletion-2 holdfast.dev/keep-pool=true"},
		{"that nothing keeps", s.running, false, "new ones get none until a pool has these addresses again"},
		{"kept for a StatefulSet's pod", func(t *testing.T, pod, _, addr string) { s.keep(t, pod, addr) }, true, "1 pod has addresses of the pool (default/deletion-4): " +
			"it stays until they have gone, and new pods get none; To take the deletion back: kubectl annotate spiderippool deletion-4 holdfast.dev/keep-pool=true; " +
			"To move kept addresses to another pool: kubectl holdfast renumber pool/deletion-4 --pool OTHER"},
	} {
		t.Run(test.name, func(t *testing.T) {
			name, addr := fmt.Sprintf("deletion-%d", i), fmt.Sprintf("10.%d.0.1", 120+i)
			spec := fmt.Sprintf(`{subnet: 10.%d.0.0/16, ips: [%s-10.%[1]d.0.9]}`, 120+i, addr)
			s.taken(t, "SpiderIPPool", name, spec)
			if test.finalizer {
				s.finalizers(t, name, `["`+v2beta1.Finalizer+`"]`)
			}
			test.use(t, name, name, addr)
			var warned warnings
			err := s.kube.CoreV1().RESTClient().Delete().AbsPath("/apis/"+v2beta1.GroupVersion().String(), "spiderippools", name).WarningHandler(&warned).Do(t.Context()).Error()
			if err != nil {
				t.Fatal(err)
			}
			if text := strings.Join(warned, "; "); !strings.Contains(text, test.warning) || test.warning == "" && text != "" {
				t.Errorf("the warning is %q, want %q", text, test.warning)
			}
			if test.finalizer {
				s.finalizers(t, name, "null")
			}
			s.taken(t, "SpiderIPPool", name+"-new", spec) // under another name
			if test.warning != "" {
				s.refuses(t, "SpiderIPPool", name+"-new", strings.Replace(spec, addr+"-", fmt.Sprintf("10.%d.0.2-", 120+i), 1), addr+" (pod default/"+name+")")
			}
		})
	}
}

// warnings collects the warnings that the API server sends.
type warnings []string

func (w *warnings) HandleWarningHeader(_ int, _, text string) { *w = append(*w, text) }

func (s *server) finalizers(t *testing.T, pool, list string) {
	t.Helper()
	patch := []byte(`{"metadata":{"finalizers":` + list + `}}`)
	apitest.Must[*v2beta1.SpiderIPPool](t)(s.kinds.IPPools().Patch(t.Context(), pool, types.MergePatchType, patch, metav1.PatchOptions{}))
}

// running creates a pod with an address of the pool.
func (s *server) running(t *testing.T, name, pool, addr string) {
	t.Helper()
	s.lease(t, addr, 0b10)
	s.endpoint(t, name, s.node.Name, pool, addr)
}

// keep keeps an address for a StatefulSet's pod that does not run.
func (s *server) keep(t *testing.T, pod, addr string) {
	t.Helper()
	name, ordinal, _ := identity.SplitStatefulSetPodName(pod)
	s.set(t, "default", name, window(ordinal, 1))
	s.lease(t, addr, 0b10, lease.Pin{Addr: at(addr), Identity: lease.Identity{Namespace: "default", Pod: pod, Interface: "eth0"}})
}
