package holder_test

import (
	"fmt"
	"strings"
	"testing"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/testing/boundedtest"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestNoLimitHidesTheAddressOfARunningPod(t *testing.T) {
	const own = `{"interface":"last","ips":["10.6.0.1"]}]`
	var interfaces, addresses string
	for i := range 2 * bounded.Interfaces {
		interfaces += fmt.Sprintf(`{"interface":"net%d","ips":["fd00::%[1]d"]},`, i)
		addresses += fmt.Sprintf(`"fd00::%d","fd01::%[1]d","fd02::%[1]d",`, i)
	}
	for name, test := range map[string]struct{ networks, status string }{
		"too many networks":  {strings.Repeat("a,", 2*bounded.Interfaces) + "a", "[" + interfaces + own},
		"too many values":    {"a", "[" + strings.Repeat("{},", 2*bounded.TextValues) + own},
		"too many addresses": {"a", `[{"ips":[` + addresses + `""]},` + own},
	} {
		stored := &corev1.Pod{Spec: corev1.PodSpec{NodeName: "worker"}}
		stored.Annotations = map[string]string{nadv1.NetworkAttachmentAnnot: test.networks, nadv1.NetworkStatusAnnot: test.status}
		bounded.SlimPod(stored)
		pod, _ := holder.PodOf(stored)
		if _, found := holder.Find(holder.ClusterObjects{Pods: []holder.Pod{pod}}, holder.PolicyForPodAddressesInUse()).Holder(addr); !found {
			t.Errorf("%s: the address counts as free", name)
		}
		if holder.LacksInterface(holder.PodInterfaceNames(stored), "last") {
			t.Errorf("%s: the interface counts as gone", name)
		}
	}
}

// The names are long, so that each comparison of two pods allocates.
func TestPodsThatNameOneAddressAreNotComparedWithEachOther(t *testing.T) {
	pods := make([]holder.Pod, 2000)
	for i := range pods {
		pods[i] = holder.Pod{Name: fmt.Sprintf("%060d", i), UID: fmt.Sprint(i), Addresses: []lease.EndpointAddress{{Addr: addr}}}
	}
	boundedtest.AllocatesAtMost(t, 8<<20, func() { holder.Find(holder.ClusterObjects{Pods: pods}, holder.PolicyForPodAddressesInUse()) })
}
