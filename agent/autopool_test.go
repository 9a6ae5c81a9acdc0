package agent

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// The test plays the controller, which creates the pool after the first ADD has begun and enlarges it after the second.
func TestAddGoesOnAsSoonAsItsAutomaticPoolIsThereOrHasGrown(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "automatic")
	a.config.Subnets = application.Settings{EnableSubnets: true, EnableAutomaticPools: true}
	newPod := func(name string) *corev1.Pod {
		return apitest.Must[*corev1.Pod](t)(s.kube.CoreV1().Pods("default").Create(t.Context(), &corev1.Pod{
			Name: name, Annotations: map[string]string{application.SubnetAnnotation: `{"ipv4": ["lan"]}`},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "ReplicaSet", Name: "automatic", UID: "1", Controller: new(true)}},
			Spec:            corev1.PodSpec{NodeName: "automatic", Containers: []corev1.Container{{Name: "c", Image: "nginx"}}},
		}, metav1.CreateOptions{}))
	}
	// startOnce sends the pod's ADD twice. The first one gives up, and the second one waits until write has run.
	startOnce := func(pod *corev1.Pod, says, want string, write func()) {
		t.Helper()
		within(t, func() string {
			if _, err := attemptBriefly(t, a, pod, pod.Name, "eth0"); err == nil || !strings.Contains(err.Error(), says) {
				return fmt.Sprintf("the error is %v, want %q", err, says)
			}
			return ""
		})
		var group errgroup.Group
		group.Go(func() error {
			results, err := attempt(t.Context(), a, pod, pod.Name, "eth0")
			if err == nil && results["eth0"].Addresses[0].Prefix.Addr().String() != want {
				err = fmt.Errorf("the address is %v, want %s", results["eth0"].Addresses, want)
			}
			return err
		})
		write()
		if err := group.Wait(); err != nil {
			t.Fatal(err)
		}
	}
	pool := subnetdemand.NewPool(&subnetdemand.Workload{
		APIVersion: "apps/v1", Kind: "ReplicaSet", Namespace: "default", Name: "automatic",
	}, application.Use{Subnet: "lan", Interface: "eth0", IPVersion: 4})
	pool.Name, pool.Spec.Subnet, pool.Spec.IPs = "automatic", "10.139.0.0/16", v2beta1.Ranges{"10.139.0.1"}
	stored := apitest.Must[*v2beta1.SpiderIPPool](t)
	startOnce(newPod("automatic-1"), "to give ReplicaSet default/automatic an IPv4 pool from SpiderSubnet lan", "10.139.0.1", func() {
		s.survey(t, a, stored(a.Kinds.IPPools().Create(t.Context(), pool, metav1.CreateOptions{})))
	})
	startOnce(newPod("automatic-2"), "controller enlarges the pool from SpiderSubnet lan", "10.139.1.0", func() {
		eventually(t, func() bool { return a.demand.countWaitingPods(pool.Name) == 1 }, "the pod waits")
		patch := []byte(`{"spec": {"ips": ["10.139.0.1", "10.139.1.0"]}}`)
		s.survey(t, a, stored(a.Kinds.IPPools().Patch(t.Context(), pool.Name, types.MergePatchType, patch, metav1.PatchOptions{})))
	})
	pool.Name, pool.Spec.IPs = "large", v2beta1.Ranges{"10.139.0.1-10.139.200.1"}
	if p, err := a.demand.toLeasePool(pool); err != nil || p.Plenty > 0 {
		t.Errorf("the node leases %d addresses of a large automatic pool at once (%v), want only what pods need", p.Plenty, err)
	}
}
