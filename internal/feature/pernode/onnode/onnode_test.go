package onnode

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestRunningPodLosesOnlyAnUnleasedAddressThatItCannotHave(t *testing.T) {
	addr := netip.MustParseAddr("10.3.0.2")
	for claim, c := range map[string]struct {
		network, podIP string
		want           bool
	}{
		"Holdfast gave it to an earlier pod":               {"rail", "10.244.0.5", true},
		"it is from another IPAM, and the tenant hides it": {"", "10.244.0.5", false},
		"the pod reports it":                               {"rail", addr.String(), false},
	} {
		pod := &corev1.Pod{Status: corev1.PodStatus{PodIP: c.podIP, PodIPs: []corev1.PodIP{{IP: c.podIP}}}}
		detail := cluster.WithUse([]byte(`{"pool":"rail","prefix":"10.3.0.2/30"}`), cluster.AddressUse{Network: c.network})
		e := lease.Endpoint{Addresses: []lease.EndpointAddress{{Interface: "net1", Addr: addr, Detail: detail}}}
		if got := runsWithoutUnleasedAddress(pod, &e, addr); got != c.want {
			t.Errorf("%s: %t, want %t", claim, got, c.want)
		}
	}
}
