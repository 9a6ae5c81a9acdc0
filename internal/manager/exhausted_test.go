package manager

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// lastAddress returns the only address of the pool used-out.
func lastAddress() netip.Addr { return netip.AddrFrom4([4]byte{10, 19, 0, 1}) }

// useOut has a pod take the only address of a pool, and another one wait for it.
func (s *server) useOut(t *testing.T) {
	t.Helper()
	s.pool(t, "used-out", v2beta1.IPPoolSpec{Subnet: "10.19.0.0/16", IPs: []string{lastAddress().String()}})
	s.place(t, "has-it", string(s.pod(t, "has-it", worker).UID), "used-out", lastAddress())
	pod := apitest.Must[*corev1.Pod](t)(s.kube.CoreV1().Pods("default").Create(t.Context(), &corev1.Pod{
		Name: "waits-for-it", Annotations: map[string]string{"ipam.spidernet.io/ippool": `{"ipv4":["used-out"]}`},
		Spec: podSpec(worker),
	}, metav1.CreateOptions{}))
	pod.Status.StartTime = &metav1.Time{Time: time.Now().Add(-time.Minute)}
	apitest.Must[*corev1.Pod](t)(s.kube.CoreV1().Pods("default").UpdateStatus(t.Context(), pod, metav1.UpdateOptions{}))
}

// usedOutPool looks at the pool of useOut, and releases its address.
func usedOutPool(t *testing.T, s *server) {
	s.useOut(t)
	says := func(exhausted bool, free, held int64, waiting *int64) {
		t.Helper()
		apitest.Eventually(t, func() string {
			p, err := s.kinds.IPPools().Get(t.Context(), "used-out", metav1.GetOptions{})
			if err != nil {
				return err.Error()
			}
			is := p.Status
			same := is.WaitingPodCount == waiting || is.WaitingPodCount != nil && waiting != nil && *is.WaitingPodCount == *waiting
			if meta.IsStatusConditionTrue(is.Conditions, v2beta1.ConditionExhausted) != exhausted || !same ||
				is.FreeIPCount == nil || *is.FreeIPCount != free || is.HeldIPCount == nil || *is.HeldIPCount != held {
				return fmt.Sprintf("the pool says %+v, want exhausted %v, %d free, %d held", is, exhausted, free, held)
			}
			return ""
		})
	}
	one := int64(1)
	says(true, 0, 0, &one)
	s.deletePod(t, "has-it") // its node still leases the address
	says(true, 0, 1, &one)
	s.change(t, lastAddress(), func(b *lease.Block) error { b.Yield(s.worker.UID, b.Leased()); return nil })
	says(false, 1, 0, nil)
	for _, reason := range []string{"NoAddressLeft", "AddressesLeft"} {
		apitest.Eventually(t, func() string {
			events, err := s.kube.CoreV1().Events("default").List(t.Context(), metav1.ListOptions{FieldSelector: "involvedObject.name=used-out,reason=" + reason})
			if err != nil || len(events.Items) != 1 || events.Items[0].Count != 1 {
				return fmt.Sprintf("the events %s are %+v, %v, want one", reason, events, err)
			}
			return ""
		})
	}
}
