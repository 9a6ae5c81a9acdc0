package agent

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	applied "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordinationv1 "k8s.io/client-go/applyconfigurations/coordination/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// The ADD goes on with the addresses of the version that it has selected, so a survey of the smaller pool is too little.
func TestPoolThatShrinksWhileAnAddWaitsIsSurveyedAsItWasSelected(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "shrinking")
	inUse := netip.MustParseAddr("10.179.0.9")
	old := s.pod(t, "before-shrinking", "elsewhere")
	old.Status = corev1.PodStatus{Phase: corev1.PodRunning, PodIP: inUse.String(), PodIPs: []corev1.PodIP{{IP: inUse.String()}}}
	if _, err := s.kube.CoreV1().Pods("default").UpdateStatus(t.Context(), old, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	selected, err := a.Kinds.IPPools().Create(t.Context(), &v2beta1.SpiderIPPool{
		Name: "shrinking",
		Spec: v2beta1.IPPoolSpec{Subnet: "10.179.0.0/16", IPs: v2beta1.Ranges{"10.179.0.1-10.179.0.9"}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	smaller := selected.DeepCopy()
	smaller.Spec.IPs = v2beta1.Ranges{"10.179.0.1"}
	if smaller, err = a.Kinds.IPPools().Update(t.Context(), smaller, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := a.surveys.surveyor.SurveyPool(t.Context(), smaller, time.Now()); err != nil { // for another ADD
		t.Fatal(err)
	}
	if err := a.surveys.waitUntilPoolSurveyed(t.Context(), selected); err != nil {
		t.Fatal(err)
	}
	b, err := a.Cluster.Block(t.Context(), lease.Name(lease.BlockOf(inUse)))
	if pin, _ := b.PinAt(inUse); pin.Identity.Pod != old.Name {
		t.Errorf("%s is pinned to %q (%v), want the pod that has it", inUse, pin.Identity.Pod, err)
	}
}

func TestAgentOfALargeClusterSurveysOnlyWhileNoControllerLeads(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "large")
	s.pod(t, "first", "elsewhere")
	s.pod(t, "second", "elsewhere")
	pool := apitest.Must[*v2beta1.SpiderIPPool](t)(a.Kinds.IPPools().Create(t.Context(), &v2beta1.SpiderIPPool{
		Name: "large", Spec: v2beta1.IPPoolSpec{Subnet: "10.179.0.0/16", IPs: v2beta1.Ranges{"10.179.0.1"}},
	}, metav1.CreateOptions{}))
	renew := func(holder string, ago time.Duration) {
		t.Helper()
		apitest.Must[*applied.Lease](t)(s.kube.CoordinationV1().Leases(a.Namespace).Apply(t.Context(), coordinationv1.Lease(restore.ElectionLeaseName, a.Namespace).WithSpec(
			coordinationv1.LeaseSpec().WithHolderIdentity(holder).WithLeaseDurationSeconds(600).WithRenewTime(metav1.NewMicroTime(time.Now().Add(-ago))),
		), metav1.ApplyOptions{FieldManager: "controller", Force: true}))
	}
	for _, test := range []struct {
		holder   string
		ago      time.Duration
		mostPods int64
		want     bool
	}{{"controller", 0, 2, false}, {"", 0, 1, false}, {"controller", time.Hour, 1, false}, {"controller", 0, 1, true}} {
		renew(test.holder, test.ago)
		if a.surveys.mostPods = test.mostPods; a.surveys.isLeftToController(t.Context()) != test.want {
			t.Errorf("with two pods: %+v is not so", test)
		}
	}
	if err := a.surveys.waitUntilPoolSurveyed(t.Context(), pool); err == nil || !strings.Contains(err.Error(), "condition Surveyed") || a.surveys.surveyor.IsSurveyed(pool) {
		t.Errorf("the wait ended with %v, want the advice and no survey", err)
	}
}
