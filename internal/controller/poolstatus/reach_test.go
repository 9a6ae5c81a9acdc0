package poolstatus

import (
	"net/netip"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func TestPoolThatOverlapsServicesIsFound(t *testing.T) {
	coordinators := []*v2beta1.SpiderCoordinator{{Status: v2beta1.CoordinatorStatus{ServiceCIDR: []string{"10.96.0.0/12", "fd96::/108"}}}}
	for text, want := range map[string][]string{"10.100.0.1-10.100.0.9": {"10.96.0.0/12"}, "10.6.0.1-10.6.0.9": nil, "fd96::1": {"fd96::/108"}} {
		addrs, err := v2beta1.ParseRanges([]string{text})
		if err != nil {
			t.Fatal(err)
		}
		if got := overlappingServiceCIDRs(addrs, coordinators); !slices.Equal(got, want) {
			t.Errorf("%s overlaps with %q, want %q", text, got, want)
		}
	}
}

func TestNodesWithoutALinkInCommonAreFound(t *testing.T) {
	node := func(name string, addrs ...string) *corev1.Node {
		n := &corev1.Node{Name: name}
		for _, addr := range addrs {
			n.Status.Addresses = append(n.Status.Addresses, corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: addr})
		}
		return n
	}
	nodes := []*corev1.Node{node("near", "172.18.0.3", "fd18::3"), node("far", "172.19.0.3"), node("half", "172.18.0.4", "fd19::4"), node("bare")}
	on := []netip.Prefix{netip.MustParsePrefix("172.18.0.2/16"), netip.MustParsePrefix("fd18::2/64")}
	if got := nodesOutsideNetworks(nodes, on); !slices.Equal(got, []string{"far", "half"}) {
		t.Errorf("apart are %q", got)
	}
	if got := nodesOutsideNetworks(nodes, on[:1]); !slices.Equal(got, []string{"far"}) {
		t.Errorf("apart are %q by a machine without IPv6", got)
	}
}
