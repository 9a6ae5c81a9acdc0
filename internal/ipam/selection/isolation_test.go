package selection

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestNetworkOfAnotherNamespaceIsRefusedUnlessItIsShared(t *testing.T) {
	const first, further = "v1.multus-cni.io/default-network", "k8s.v1.cni.cncf.io/networks"
	for _, test := range []struct {
		key, value, ifname string
		refused            string
	}{
		{first, "team/lan", "eth0", ""},
		{first, "shared/lan", "eth0", ""},
		{first, "other/lan", "eth0", "network other/lan is for pods of namespace other only"},
		{first, `[{"name":"lan","namespace":"other"}]`, "eth0", "network other/lan"},
		{first, "lan", "eth0", "network kube-system/lan"}, // Multus' rule
		{first, "{", "eth0", "invalid format"},
		{"", "", "eth0", ""}, // the cluster's network
		{further, "lan,other/lan", "net1", ""},
		{further, "lan,other/lan", "net2", "network other/lan"},
		{further, "other/lan@data", "data", "network other/lan"},
		{further, "lan", "net2", "has none for it"},
		{further, "other/lan", "eth0", ""},
	} {
		pod := &corev1.Pod{Namespace: "team", Name: "a", Annotations: map[string]string{test.key: test.value}}
		in := Input{Pod: pod, Interface: test.ifname}
		if err := in.CheckNetwork(""); err != nil {
			t.Errorf("%s: %s is refused without the setting: %v", test.key, test.value, err)
		}
		err := in.CheckNetwork("default,shared")
		if (err != nil) != (test.refused != "") || err != nil && !strings.Contains(err.Error(), test.refused) {
			t.Errorf("%s: %s for %s is told %v, want %q", test.key, test.value, test.ifname, err, test.refused)
		}
	}
}
