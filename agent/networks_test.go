package agent

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestAgentReadsTheFirstFewNetworksOfAPodAhead(t *testing.T) {
	for _, c := range []struct {
		ofCluster, first, further string
		want                      []string
	}{
		{},
		{further: "lan,other/lan,lan", want: []string{"other/lan", "team/lan"}},
		{ofCluster: "system/home", first: "team/z", further: "a,b,c,d,e", want: []string{"system/home", "team/z", "team/a", "team/b", "team/c", "team/d"}},
	} {
		pod := &corev1.Pod{Namespace: "team", Annotations: map[string]string{"v1.multus-cni.io/default-network": c.first, "k8s.v1.cni.cncf.io/networks": c.further}}
		if got := networksAhead(pod, c.ofCluster); !slices.Equal(got, c.want) {
			t.Errorf("for %+v it reads %v", c, got)
		}
	}
}
