package takeover

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestNetworksThatWouldBeClosedToTheirPodsStopTheTakeover(t *testing.T) {
	c := &ClusterSnapshot{Pods: []*corev1.Pod{
		{Namespace: "shop", Name: "web", Annotations: map[string]string{"k8s.v1.cni.cncf.io/networks": "own,kube-system/lan,bank/vlan"}},
		{Namespace: "shop", Name: "db", Annotations: map[string]string{"v1.multus-cni.io/default-network": "mill/vlan"}},
	}}
	for file, want := range map[string][]string{
		"":                                   {"pod shop/web uses a network of namespace bank", "pod shop/db uses a network of namespace mill"},
		"multus: {sharedNamespaces: [bank]}": {"add mill to this value"},
		"multus: {sharedNamespaces: ['*']}":  nil,
	} {
		values, err := decodeValues([]byte(file))
		var found findings
		if reviewSharedNamespaces(c, values, &found); err != nil || len(found) != len(want) {
			t.Fatalf("with the values %q, the findings are %v (%v)", file, found, err)
		}
		for i, f := range found {
			if f.Result != FindingNeedsAction || f.Field != "multus.sharedNamespaces" || !strings.Contains(f.Message, want[i]) {
				t.Errorf("with the values %q, a finding is %v, want %q", file, f, want[i])
			}
		}
	}
}
