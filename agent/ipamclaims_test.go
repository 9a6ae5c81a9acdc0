package agent

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

func TestAddGetsWhatTheIPAMClaimNamesByThen(t *testing.T) {
	s := startServer(t)
	apitest.InstallKind(t, s.config, []byte(apitest.IPAMClaims))
	a := s.readyAgent(t, "claims")
	s.pool(t, a, "lan", v2beta1.IPPoolSpec{Subnet: "10.6.0.0/24", IPs: v2beta1.Ranges{"10.6.0.1-10.6.0.47"}})
	claims := a.Kube.IPAMClaims("default")
	asPlain := func(*corev1.Pod) {}
	asMachine := func(pod *corev1.Pod) {
		pod.Labels = map[string]string{"kubevirt.io": "virt-launcher"}
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "kubevirt.io/v1", Kind: identity.KindMachine, Name: "vm-" + pod.Name, UID: "instance", Controller: new(true)}}
	}
	asReplica := func(pod *corev1.Pod) {
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "db", UID: "set", Controller: new(true)}}
	}
	for _, test := range []struct {
		pod    string
		own    func(*corev1.Pod)
		before []string
		want   string
	}{
		{"plain-filled", asPlain, []string{}, "10.6.0.41/24"},
		{"plain-changed", asPlain, []string{"10.6.0.29/24"}, "10.6.0.42/24"},
		{"launcher-filled", asMachine, []string{}, "10.6.0.43/24"},
		{"launcher-changed", asMachine, []string{"10.6.0.30/24"}, "10.6.0.44/24"},
		{"db-0", asReplica, []string{}, "10.6.0.45/24"},
		{"db-1", asReplica, []string{"10.6.0.31/24"}, "10.6.0.46/24"},
	} {
		t.Run(test.pod, func(t *testing.T) {
			must := apitest.Must[*ipamclaim.IPAMClaim](t)
			claim := must(claims.Create(t.Context(), &ipamclaim.IPAMClaim{Name: test.pod, Spec: ipamclaim.Spec{Network: "lan"}}, metav1.CreateOptions{}))
			setAddresses := func(ips ...string) {
				claim.Status.IPs = ips
				claim = must(claims.UpdateStatus(t.Context(), claim, metav1.UpdateOptions{}))
			}
			pod := &corev1.Pod{
				Name: test.pod, Annotations: map[string]string{
					"k8s.v1.cni.cncf.io/networks": fmt.Sprintf(`[{"name":"lan","interface":"net1","ipam-claim-reference":%q}]`, claim.Name),
					selection.PoolListAnnotation:  `[{"interface":"net1","ipv4":["lan"]}]`,
				},
				Spec: corev1.PodSpec{NodeName: a.node.Name, Containers: []corev1.Container{{Name: "c", Image: "nginx"}}},
			}
			test.own(pod)
			pod = apitest.Must[*corev1.Pod](t)(s.kube.CoreV1().Pods("default").Create(t.Context(), pod, metav1.CreateOptions{}))
			eventually(t, func() bool { _, ok := a.pods.Cached(pod.Namespace, pod.Name); return ok }, "the agent sees the pod")

			setAddresses(test.before...)
			a.prepareAddressesForPod(t.Context(), pod)
			setAddresses(test.want)
			got, err := attempt(t.Context(), a, pod, "sandbox-of-"+pod.Name, "net1")
			if err != nil || got["net1"].Addresses[0].Prefix.String() != test.want {
				t.Errorf("the ADD got %+v, %v, want %s", got["net1"], err, test.want)
			}
		})
	}
}
