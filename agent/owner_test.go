package agent

import (
	"fmt"
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// operated creates a pod of an operator on the agent's node.
func (l *life) operated(t *testing.T, name string, annotations map[string]string) *corev1.Pod {
	t.Helper()
	pod, controller := l.podOf(name, false), true
	pod.Annotations = annotations
	pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "postgresql.cnpg.io/v1", Kind: "Cluster", Name: "pg", UID: "uid", Controller: &controller}}
	return l.create(t, pod)
}

func TestEndpointThatEndedWithItsOwnerIsNotWrittenAnew(t *testing.T) {
	s := startServer(t)
	s.node(t, "ended")
	l := s.begin(t, "ended", leasetest.NewDisk(nil))
	pod := l.operated(t, "ended-1", map[string]string{identity.KeepAnnotation: "true"})
	addr := l.give(t, pod, "10.92.0.1-10.92.0.9")
	l.stop(t, pod)
	l.vanish(t, pod.Name)
	s.deleteEndpoint(t, l.Agent, pod.Name)
	if l.state(addr) != lessee.Retained {
		t.Fatalf("the journal says %q: nothing tempts the agent", l.state(addr))
	}
	l.writeEndpoint(t, pod.Name)
	l.hasNoEndpoint(t, pod.Name)
}

func TestMissingEndpointGetsTheOwnerOfTheLatestPodOfItsName(t *testing.T) {
	s := startServer(t)
	l := s.begin(t, s.node(t, "succeeded").Name, leasetest.NewDisk(nil))
	runAndEnd := func(pod *corev1.Pod, ranges string) netip.Addr {
		addr := l.give(t, pod, ranges, func(r *leasetest.Ask) {
			r.Judge = func(c *lease.Candidate) { c.Match = lease.NoMatch } // The second pod is in another network.
		})
		l.stop(t, pod)
		l.vanish(t, pod.Name)
		s.deleteEndpoint(t, l.Agent, pod.Name)
		return addr
	}
	earlier := runAndEnd(l.operated(t, "succeeded-0", map[string]string{identity.KeepAnnotation: "true"}), "10.92.1.1-10.92.1.9")
	later := runAndEnd(l.bear(t, "succeeded-0", true), "10.92.2.1-10.92.2.9")
	if earlier == later || l.state(earlier) != lessee.Retained {
		t.Fatalf("the journal has no entry of the first pod, so this shows nothing: %+v", l.lessee.Entries())
	}
	l.writeEndpoint(t, "succeeded-0")
	if e, err := l.Cluster.Endpoint(t.Context(), "default", "succeeded-0"); err != nil || !e.Has(later) || e.OwnerKind != "StatefulSet" {
		t.Errorf("the endpoint says %+v, %v, want %s and a StatefulSet", e, err, later)
	}
}

func TestAnnotationHoldsForAPodThatRuns(t *testing.T) {
	s := startServer(t)
	s.node(t, "annotated")
	l := s.begin(t, "annotated", leasetest.NewDisk(nil))
	pod := l.operated(t, "annotated-1", nil)
	addr := l.give(t, pod, "10.93.0.1-10.93.0.9")
	for _, keep := range []string{`"true"`, "null"} {
		patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%s}}}`, identity.KeepAnnotation, keep)
		if _, err := s.kube.CoreV1().Pods("default").Patch(t.Context(), pod.Name, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
			t.Fatal(err)
		}
		within(t, func() string {
			e, err := l.Cluster.Endpoint(t.Context(), "default", pod.Name)
			if err != nil {
				return err.Error()
			}
			if owned := e.EndsWith.Name == "pg"; !e.Sticky || owned != (keep != "null") {
				return fmt.Sprintf("the annotation is %s, and the endpoint says %+v", keep, e)
			}
			return ""
		})
		l.keepsPin(t, addr) // the pod runs on
	}
	l.stop(t, pod)
	l.vanish(t, pod.Name)
	if done, err := l.collector().RemoveUnneededPins(t.Context(), lease.Name(lease.BlockOf(addr)), nil); err != nil || len(done.Removed) != 1 {
		t.Errorf("the pod has ended without the annotation: %+v, %v", done, err)
	}
}

// The collector removes the unused pins of a running pod only if it finds an owner that wants the pod.
func TestExportedEndpointGetsTheOwnerOfAPodThatRunsWithoutItsAddress(t *testing.T) {
	s := startServer(t)
	l := s.begin(t, s.node(t, "exported").Name, leasetest.NewDisk(nil))
	exported := &v2beta1.SpiderEndpoint{
		Name: "exported-1",
		Spec: &v2beta1.EndpointSpec{Requested: &v2beta1.EndpointAddresses{
			OwnerKind: "StatefulSet", IPs: []v2beta1.EndpointInterface{{Interface: "eth0", IPv4: "10.36.0.1/16", IPv4Pool: "p"}},
		}},
	}
	exported.Status.Current.IPs = []v2beta1.EndpointInterface{} // The Go type cannot leave the status out.
	if _, err := l.Kinds.Endpoints("default").Create(t.Context(), exported, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	pod := l.operated(t, exported.Name, map[string]string{identity.KeepAnnotation: "true"})
	pod.Status.PodIP = "192.0.2.1"
	l.status(t, pod, corev1.PodRunning)
	within(t, func() string {
		if e, err := l.Cluster.Endpoint(t.Context(), "default", pod.Name); err != nil || len(e.Addresses) > 0 || e.EndsWith.Name != "pg" {
			return fmt.Sprintf("the endpoint says %+v, %v, want no address and the owner pg", e, err)
		}
		return ""
	})
}
