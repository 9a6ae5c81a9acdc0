package selection

import (
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func TestPlainListIsForTheInterfaceWhosePoolsHaveTheAddresses(t *testing.T) {
	in := func(subnet, ips string) func(*v2beta1.SpiderIPPool) {
		return func(p *v2beta1.SpiderIPPool) { p.Spec.Subnet, p.Spec.IPs = subnet, v2beta1.Ranges{ips} }
	}
	pools := []*v2beta1.SpiderIPPool{
		pool4("cluster", isDefault, in("10.244.0.0/16", "10.244.0.1-10.244.0.9")),
		pool4("lan", withRange("10.6.5.1-10.6.5.9")), pool4("beside", withRange("10.6.6.1-10.6.6.9")),
		pool4("lan6", in("fd06::/64", "fd06::1-fd06::9")), pool4("storage", in("10.7.0.0/16", "10.7.0.1-10.7.0.9")),
	}
	for _, c := range []struct {
		claim, list, networks, pod, poolAnnotation string
		// want has a part of each interface's result, beginning with eth0.
		want []string
	}{
		{claim: "a pod's only interface takes any pool", list: "10.6.5.7", want: []string{"10.6.5.7 of lan/"}},
		{claim: "eth0 leaves the LAN's address to net1", list: "10.6.5.7", networks: "lan", want: []string{" of cluster/", "10.6.5.7 of lan/"}},
		{claim: "net1 leaves the cluster's address to eth0", list: "10.244.0.3", networks: "lan", want: []string{"10.244.0.3 of cluster/", " of lan/lan6"}},
		{claim: "both IP versions", list: `["FD06:0::7", '10.6.5.7/16']`, networks: "lan", want: []string{" of cluster/", "10.6.5.7 fd06::7 of lan/lan6"}},
		{claim: "each interface counts its own ordinals", list: "10.6.5.7, 10.7.0.1,10.7.0.2\n10.6.5.3", networks: "lan,storage", pod: "db-1",
			want: []string{" of cluster/", "10.6.5.3 of lan/", "10.7.0.2 of storage/"}},
		{claim: "two networks share a subnet", list: "10.6.6.2,10.6.5.7", networks: "lan,beside", want: []string{" of cluster/", "10.6.5.7 of lan/", "10.6.6.2 of beside/"}},
		{claim: "the only network takes another pool of its subnet", list: "10.6.6.2", networks: "lan", want: []string{" of cluster/", "10.6.6.2 of beside/"}},
		{claim: "a mistake in the subnet moves no address", list: "10.6.55.1,10.6.5.2", networks: "lan,storage", pod: "db-1", want: []string{" of cluster/", "10.6.5.2 of lan/", " of storage/"}},
		{claim: "and stops its own ordinal", list: "10.6.55.1,10.6.5.2", networks: "lan", pod: "db-0", want: []string{" of cluster/", "it asks for 10.6.55.1, which is in no pool"}},
		{claim: "an address outside of all subnets stops every pod", list: "10.66.5.1,10.6.5.2", networks: "lan", pod: "db-1", want: []string{"it names 10.66.5.1, which is in no pool", "it names 10.66.5.1"}},
		{claim: "an address of another network", list: "10.7.0.1", networks: "lan", want: []string{" of cluster/", `in no pool of net1: name its pool in the network, or name the interface, as in {"net1":["10.7.0.1"]}`}},
		{claim: "one network twice has two meanings", list: "10.6.5.7", networks: "lan,lan", want: []string{" of cluster/", "net1 and net2 have the same pools", "net2 and net1 have the same pools"}},
		{claim: "so has one pool for all interfaces", list: "10.6.5.7", networks: "lan,storage", poolAnnotation: `{"ipv4":["lan"]}`, want: []string{"eth0 and net1 have the same pools", "net1 and net2"}},
		{claim: "the list is too short", list: "10.6.5.7", networks: "lan", pod: "db-1", want: []string{" of cluster/", "it names 1 IPv4 addresses for net1, and ordinal 1 needs number 2"}},
		{claim: "leading zeros", list: "10.6.5.07", want: []string{"leading zeros"}},
		{claim: "typographic quotes", list: "“10.6.5.7”", want: []string{"typographic quotes"}},
		{claim: "also in JSON", list: `{“eth0”:["10.6.5.7"]}`, want: []string{"typographic quotes"}},
		{claim: "a range", list: "10.6.5.7-10.6.5.9", want: []string{`"10.6.5.7-10.6.5.9" is no address`}},
		{claim: "an empty list", list: " , ", want: []string{"it names no address"}},
	} {
		for i, want := range c.want {
			in := newInput(t, pools...)
			in.Pod.Annotations = map[string]string{AddressesAnnotation: c.list, networksAnnotation: c.networks}
			if c.poolAnnotation != "" {
				in.Pod.Annotations[PoolAnnotation] = c.poolAnnotation
			}
			if c.pod != "" {
				ofSet(in.Pod, c.pod)
			}
			if i > 0 {
				in.Interface, in.DefaultIPv4 = OrdinalInterfaceName(i), strings.Split(c.networks, ",")[i-1:i]
				in.DefaultIPv6 = map[string][]string{"lan": {"lan6"}}[in.DefaultIPv4[0]]
			}
			isDynamic := strings.HasPrefix(want, " ")
			if got := selected(in); !strings.Contains(got, want) || isDynamic && got != want {
				t.Errorf("%s: %s gets %q, want %q", c.claim, in.Interface, got, want)
			}
		}
	}
}
