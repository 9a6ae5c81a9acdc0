package v2beta1

import (
	"fmt"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

func cut(t *testing.T, text string) *IPPoolSpec {
	t.Helper()
	var spec IPPoolSpec
	if err := yaml.UnmarshalStrict([]byte("{"+text+"}"), &spec); err != nil {
		t.Fatal(err)
	}
	return &spec
}

func TestPartFollowsFromTheNumberOfItsNode(t *testing.T) {
	for _, test := range []struct{ spec, number, want string }{
		{"subnet: 10.128.0.0/15, perNode: {prefixLength: 31, gatewayIndex: 0}, routes: [{dst: 10.128.0.0/12}]", "999", "10.128.7.206/31 10.128.7.206 [10.128.7.207] [{10.128.0.0/12 10.128.7.206}]"},
		{"subnet: 10.128.0.0/15, perNode: {prefixLength: 31, gatewayIndex: 0}", "65535", "10.129.255.254/31 10.129.255.254 [10.129.255.255]"},
		{"subnet: 10.128.0.0/15, perNode: {prefixLength: 31, gatewayIndex: 1}", "000", "10.128.0.0/31 10.128.0.1 [10.128.0.0]"},
		{"subnet: 10.0.0.0/24, excludeIPs: [10.0.0.12], perNode: {prefixLength: 29, gatewayIndex: 1, excludeIndexes: [2]}", "1", "10.0.0.8/29 10.0.0.9 [10.0.0.11 10.0.0.13-10.0.0.14]"},
		{"subnet: 'fd00::/8', perNode: {prefixLength: 64}", "16", "fd00:0:0:10::/64  [fd00:0:0:10::1-fd00::10:ffff:ffff:ffff:ffff]"},
		{"subnet: 10.0.0.0/24, perNode: {prefixLength: 25}", "2", "has 2 parts"},
		{"subnet: 10.0.0.0/24, perNode: {prefixLength: 25}", "-1", "no number"},
		{"subnet: 10.0.0.0/24, perNode: {prefixLength: 33}", "0", "want 24 to 32"},
		{"subnet: 10.0.0.0/24, perNode: {prefixLength: 31, gatewayIndex: 2}", "0", "count from 0"},
		{"subnet: 10.0.0.0/24, perNode: {prefixLength: 32, gatewayIndex: 0}", "0", "leaves no address"},
		{"subnet: 10.0.0.0/24, perNode: {prefixLength: 30, gatewayIndex: 3}", "0", "broadcast"},
	} {
		part, err := cut(t, test.spec).OnNode(map[string]string{LabelNodeNumber: test.number})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%s %s %s %v", part.Subnet, part.Gateway, part.IPs, part.Routes)
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("node %s of %s: %s, want %s", test.number, test.spec, got, test.want)
		}
	}
}

func TestPoolCountsTheAddressesOfAllItsParts(t *testing.T) {
	for length := 24; length <= 31; length++ {
		spec := cut(t, fmt.Sprintf("subnet: 10.0.0.0/24, excludeIPs: [10.0.0.9-10.0.0.70], perNode: {prefixLength: %d, gatewayIndex: 1}", length))
		var want int64
		for number := range spec.Parts() {
			part, _ := spec.Part(number)
			addrs, _ := part.Addresses()
			want += Count(addrs)
		}
		if all, err := spec.Addresses(); err != nil || want == 0 || spec.PerNode.Count(all) != want {
			t.Errorf("/%d: %d addresses (%v), and the parts have %d", length, spec.PerNode.Count(all), err, want)
		}
	}
}
