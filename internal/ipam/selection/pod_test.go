package selection_test

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

func TestDecodedPodIsNotParsedAgain(t *testing.T) {
	const networks = "k8s.v1.cni.cncf.io/networks"
	pod := &corev1.Pod{Namespace: "shop", Name: "web", Annotations: map[string]string{
		networks: "lan", selection.AddressesAnnotation: `{"net1":["10.6.0.11"]}`,
	}}
	in := selection.Input{Pod: pod, Decoded: selection.DecodePod(pod, identity.AddressKeepingRules{}), Interface: "net1"}
	pod.Annotations[networks], pod.Annotations[selection.AddressesAnnotation] = "{", "{"

	if network, err := in.Network(); err != nil || network != "shop/lan" {
		t.Errorf("the network is %q, %v", network, err)
	}
	if static, err := in.Choices(); err != nil || len(static) != 1 || static[0].Addr != netip.MustParseAddr("10.6.0.11") {
		t.Errorf("the static addresses are %v, %v", static, err)
	}
	in.Decoded = nil
	if _, err := in.Choices(); err == nil {
		t.Error("without a decoded pod, the invalid annotation is accepted")
	}
}
