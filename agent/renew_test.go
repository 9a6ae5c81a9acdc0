package agent

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// routed is an answer's first address with its gateway and routes.
func routed(r *cni.AddResult) string {
	text := fmt.Sprint(r.Addresses[0].Prefix, " gw ", r.Addresses[0].Gateway)
	for _, route := range r.Routes {
		text += fmt.Sprint(", ", route.Destination, " via ", route.Gateway)
	}
	return text
}

func TestPodThatKeepsItsAddressGetsThePresentSubnetGatewayAndRoutes(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "renewed")
	s.pool(t, a, "moving", v2beta1.IPPoolSpec{Subnet: "10.33.0.0/16", IPs: v2beta1.Ranges{"10.33.0.5"}, Gateway: "10.33.0.1"})
	controller := true
	create := func(routes string) *corev1.Pod {
		t.Helper()
		pod, err := s.kube.CoreV1().Pods("default").Create(t.Context(), &corev1.Pod{
			Name: "renewed-0", Annotations: map[string]string{selection.PoolAnnotation: `{"ipv4":["moving"]}`, selection.RoutesAnnotation: routes},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "renewed", UID: "set", Controller: &controller}},
			Spec:            corev1.PodSpec{NodeName: "renewed", Containers: []corev1.Container{{Name: "c", Image: "nginx"}}},
		}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return pod
	}
	expect := func(pod *corev1.Pod, container, want string) {
		t.Helper()
		got, err := attempt(t.Context(), a, pod, container, "eth0")
		if err != nil {
			t.Fatal(err)
		}
		if routed(got["eth0"]) != want {
			t.Errorf("%s got %s, want %s", container, routed(got["eth0"]), want)
		}
	}
	first := create("[]")
	const before = "10.33.0.5/16 gw 10.33.0.1, 0.0.0.0/0 via 10.33.0.1"
	expect(first, "one", before)

	pool, err := a.Kinds.IPPools().Get(t.Context(), "moving", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	pool.Spec.Subnet = "10.32.0.0/15" // the network has grown
	pool.Spec.Gateway, pool.Spec.Routes = "10.33.0.254", []v2beta1.Route{{Dst: "10.9.0.0/16", Gw: "10.33.0.253"}}
	if pool, err = a.Kinds.IPPools().Update(t.Context(), pool, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.survey(t, a, pool)
	expect(first, "one", before) // a repeated ADD has the same answer

	sendDELs(t, a, first, "one", "eth0")
	s.deletePod(t, "renewed-0")
	second := create(`[{"dst":"10.8.0.0/16","gw":"10.33.0.252"}]`)
	expect(second, "two", "10.33.0.5/15 gw 10.33.0.254, 10.9.0.0/16 via 10.33.0.253, 10.8.0.0/16 via 10.33.0.252, 0.0.0.0/0 via 10.33.0.254")
	within(t, func() string {
		if err := a.endpoints.Write(t.Context(), "default/renewed-0"); err != nil {
			return err.Error()
		}
		e, err := a.Kinds.Endpoints("default").Get(t.Context(), "renewed-0", metav1.GetOptions{})
		if err != nil || e.Status.Current.IPs[0].IPv4Gateway != "10.33.0.254" || len(e.Status.Current.IPs[0].Routes) != 2 {
			return fmt.Sprintf("the endpoint shows %+v, %v", e.Status.Current, err)
		}
		return ""
	})
}
