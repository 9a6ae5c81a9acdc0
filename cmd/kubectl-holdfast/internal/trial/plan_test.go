package trial

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestTrialTakesTheInterfaceThatMostPodsHave(t *testing.T) {
	pod := func(key, value string) *corev1.Pod {
		return &corev1.Pod{Namespace: "shop", Annotations: map[string]string{key: value}}
	}
	const networks = "k8s.v1.cni.cncf.io/networks"
	first, second, other := pod(defaultNetworkAnnotation, "shop/lan"), pod(networks, "storage, lan@data"), pod(networks, "kube-system/lan")
	for want, pods := range map[string][]*corev1.Pod{
		"": {other, pod(networks, "[")}, FirstInterface: {other, first}, SecondInterface: {first, second, second},
	} {
		if got := interfaceOfPodsIn(pods, "shop/lan"); got != want {
			t.Errorf("the interface is %q, want %q", got, want)
		}
	}
}
