package dns

import (
	"testing"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

func TestClusterIPOfANetworkWithoutTheCoordinatorGetsAWarning(t *testing.T) {
	s := newSite(t)
	apitest.InstallNetworks(t, s.config)
	network := decode[nadv1.NetworkAttachmentDefinition](t, `{metadata: {name: lan}, spec: {config: '{"type": "macvlan"}'}}`)
	apitest.Must[*nadv1.NetworkAttachmentDefinition](t)(s.Kube().Networks(s.namespace).Create(t.Context(), network, metav1.CreateOptions{}))
	pod := decode[corev1.Pod](t, "{metadata: {name: db-0, annotations: {k8s.v1.cni.cncf.io/networks: lan}}, spec: {containers: [{name: c, image: i}]}}")
	apitest.Must[*corev1.Pod](t)(s.Kube().Pods(s.namespace).Create(t.Context(), pod, metav1.CreateOptions{}))
	s.createDatabase()
	s.createService("db-vip", net1OfDB, "ports: [{port: 80}]")
	s.startController(nil)
	s.awaitEvent("db-vip", "/lan has macvlan or ipvlan without the coordinator")
	for config, want := range map[string]bool{
		`{"plugins": [{"type": "macvlan"}, {"type": "coordinator"}]}`: false, `{"type": "bridge"}`: false, "": false,
		`{"plugins": [{"type": "ipvlan"}, {"type": "coordinator", "mode": "disabled"}]}`: true,
	} {
		if isCutOffFromNode(config) != want {
			t.Errorf("%s is cut off: %t", config, !want)
		}
	}
}
