package manager

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// retainer is a server with a StatefulSet named "kept". The addresses of its two pods lie in one block.
type retainer struct {
	*server
	addrs   []netip.Addr
	witness int
}

// patch changes the StatefulSet.
func (r *retainer) patch(t *testing.T, text string) {
	t.Helper()
	apitest.Must[*appsv1.StatefulSet](t)(r.kube.AppsV1().StatefulSets("default").Patch(t.Context(), "kept", types.MergePatchType, []byte(text), metav1.PatchOptions{}))
}

func (r *retainer) policy(t *testing.T, policy string) {
	t.Helper()
	r.patch(t, fmt.Sprintf(`{"metadata": {"annotations": {%q: %q}}}`, identity.RetentionAnnotation, policy))
}

func (r *retainer) delete(t *testing.T, propagation metav1.DeletionPropagation) {
	t.Helper()
	if err := r.kube.AppsV1().StatefulSets("default").Delete(t.Context(), "kept", metav1.DeleteOptions{PropagationPolicy: &propagation}); err != nil {
		t.Fatal(err)
	}
}

// notes waits for what the endpoint of a pod says.
func (r *retainer) notes(t *testing.T, pod string, after, since bool) {
	t.Helper()
	apitest.Eventually(t, func() string {
		e, err := r.kinds.Endpoints("default").Get(t.Context(), pod, metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		if n := identity.RetentionAnnotationsOf(e); (n.After != "") != after || (n.Since != "") != since {
			return fmt.Sprintf("the endpoint of %s says %+v, want after %t, since %t", pod, n, after, since)
		}
		return ""
	})
}

// pins fails unless exactly these of the two addresses are pinned, once the controller has
// judged their block: it releases the address of another StatefulSet there.
func (r *retainer) pins(t *testing.T, first, second bool) {
	t.Helper()
	r.witness++
	name, addr := fmt.Sprintf("witness%d", r.witness), r.addrs[1]
	for range r.witness {
		addr = addr.Next()
	}
	r.place(t, name+"-0", "gone", "p", addr)
	apitest.Eventually(t, func() string { return r.pinned(t, addr, false) })
	for i, want := range []bool{first, second} {
		if problem := r.pinned(t, r.addrs[i], want); problem != "" {
			t.Error(problem)
		}
	}
}

// shows fails unless kubectl shows for how long the addresses of a pod have been retained, and for
// which StatefulSet.
func (r *retainer) shows(t *testing.T, pod string) {
	t.Helper()
	raw := apitest.Must[[]byte](t)(r.kube.Discovery().RESTClient().Get().AbsPath("/apis/spiderpool.spidernet.io/v2beta1/namespaces/default/spiderendpoints", pod).
		SetHeader("Accept", "application/json;as=Table;v=v1;g=meta.k8s.io").DoRaw(t.Context()))
	var table metav1.Table
	if err := json.Unmarshal(raw, &table); err != nil {
		t.Fatal(err)
	}
	columns := map[string]any{}
	for i, c := range table.ColumnDefinitions {
		columns[c.Name] = table.Rows[0].Cells[i]
	}
	if since, _ := columns["RETAINED"].(string); columns["OWNER"] != "web" || !strings.HasSuffix(since, "s") {
		t.Errorf("kubectl shows %v", columns)
	}
}

// retainedAddresses has a StatefulSet that is scaled, deleted and made again.
func retainedAddresses(t *testing.T, s *server) {
	r := &retainer{server: s, addrs: []netip.Addr{netip.MustParseAddr("10.1.7.1"), netip.MustParseAddr("10.1.7.2")}}
	create := func(replicas int32, policy string) {
		t.Helper()
		s.annotatedStatefulSet(t, "kept", replicas, map[string]string{identity.RetentionAnnotation: policy})
	}
	create(2, "{whenDeleted: Retain}")
	// The controller may hear of an endpoint before it hears of the pin.
	s.endpoint(t, "kept-1", string(s.pod(t, "kept-1", worker).UID), "p", r.addrs[1])
	s.place(t, "kept-0", string(s.pod(t, "kept-0", worker).UID), "p", r.addrs[0])
	r.notes(t, "kept-0", true, false)
	s.pin(t, "kept-1", r.addrs[1])
	r.notes(t, "kept-1", true, false)
	r.delete(t, metav1.DeletePropagationBackground)
	s.deletePod(t, "kept-0")
	s.deletePod(t, "kept-1")
	r.notes(t, "kept-1", true, true)
	r.shows(t, "kept-1")
	r.pins(t, true, true)

	// It is made again with fewer pods, and finds the other address when it is scaled up.
	create(1, "{whenDeleted: Retain}")
	r.notes(t, "kept-0", true, false)
	r.pins(t, true, true)
	r.patch(t, `{"spec": {"replicas": 2}}`)
	r.notes(t, "kept-1", true, false)

	r.policy(t, "{whenScaled: Retain}")
	r.patch(t, `{"spec": {"replicas": 0}}`)
	r.notes(t, "kept-0", false, true)
	r.notes(t, "kept-1", false, true)
	r.pins(t, true, true)

	// It is made again with other volumes: kubectl delete --cascade=orphan, for which Kubernetes'
	// garbage collector removes a finalizer.
	r.delete(t, metav1.DeletePropagationOrphan)
	r.patch(t, `{"metadata": {"finalizers": null}}`)
	r.notes(t, "kept-0", true, true)
	r.notes(t, "kept-1", true, true)
	r.pins(t, true, true)
	create(0, "{whenScaled: Retain}")
	r.notes(t, "kept-0", false, true)
	r.pins(t, true, true)

	// By hand, one of them is given up, and then the others.
	if err := s.kinds.Endpoints("default").Delete(t.Context(), "kept-0", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	apitest.Eventually(t, func() string { return s.pinned(t, r.addrs[0], false) })
	r.pins(t, false, true)
	r.policy(t, "{whenScaled: Keep}")
	apitest.Eventually(t, func() string { return s.pinned(t, r.addrs[1], false) })
	apitest.Eventually(t, func() string { return s.endpointGone(t, "kept-0") + s.endpointGone(t, "kept-1") })
	apitest.Eventually(t, func() string {
		events, err := s.kube.CoreV1().Events("default").List(t.Context(), metav1.ListOptions{FieldSelector: "involvedObject.name=kept"})
		if err != nil || len(events.Items) != 1 || !strings.Contains(events.Items[0].Message, `unknown value "Keep" of whenScaled`) {
			return fmt.Sprintf("the events of the StatefulSet are %v, %v", events, err)
		}
		return ""
	})
}
