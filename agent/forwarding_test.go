package agent

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

func TestForwardingIsTurnedOffOnceInEachSandboxUnlessThePodSetsIt(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "forwarding")
	s.pool(t, a, "forwarding", v2beta1.IPPoolSpec{Subnet: "10.124.0.0/16", IPs: v2beta1.Ranges{"10.124.0.1-10.124.0.9"}})
	pod := s.podWith(t, "forwarding", "router", map[string]string{selection.PoolAnnotation: `{"ipv4":["forwarding"]}`})
	for _, sandbox := range []string{"first", "second"} {
		got, err := attempt(t.Context(), a, pod, sandbox, "net1", "net2")
		if err != nil {
			t.Fatal(err)
		}
		if got["net1"].KeepForwarding || !got["net2"].KeepForwarding {
			t.Errorf("in the %s sandbox, net1 keeps forwarding: %t, and net2: %t", sandbox, got["net1"].KeepForwarding, got["net2"].KeepForwarding)
		}
	}
	for sysctl, want := range map[corev1.Sysctl]bool{
		{Name: "net.ipv4.ip_forward", Value: "1"}:          true,
		{Name: "net/ipv6/conf/all/forwarding", Value: "1"}: true,
		{Name: "net.ipv4.ip_forward", Value: "0"}:          false,
		{Name: "net.ipv4.tcp_syncookies", Value: "1"}:      false,
	} {
		cached := &corev1.Pod{Spec: corev1.PodSpec{SecurityContext: &corev1.PodSecurityContext{Sysctls: []corev1.Sysctl{sysctl}}}}
		agentapi.SlimPod(cached)
		if got := a.keepsForwarding(&cni.AddRequest{Interface: "eth0"}, a.decodePod(cached)); got != want {
			t.Errorf("with %v, the pod keeps forwarding: %t", sysctl, got)
		}
	}
}
