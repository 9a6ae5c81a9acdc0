package routing

import (
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestNodeThatOthersDoNotReachIsNamed(t *testing.T) {
	own := &corev1.Node{Name: "worker-1", Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{
		{Type: corev1.NodeExternalIP, Address: "fd18::3"}, {Type: corev1.NodeInternalIP, Address: "172.18.0.3"},
	}}}
	for _, c := range []struct {
		is4        bool
		interfaces []netip.Prefix
		want       string
	}{
		{true, prefixes("127.0.0.1/8", "172.18.0.4/16"), "Node worker-1 has the InternalIP 172.18.0.3, and no interface"},
		{true, prefixes("127.0.0.1/8", "172.18.0.3/16"), ""},
		{false, prefixes("fd18::3/64"), "Node worker-1 has no InternalIP of IPv6, so"},
	} {
		got := strings.Join(describeUnreachableNode(own, c.is4, c.interfaces), "")
		if !strings.HasPrefix(got, c.want) || c.want == "" && got != "" {
			t.Errorf("with the interfaces %v, the problem is %q, want %q", c.interfaces, got, c.want)
		}
	}
}

func TestOnlyTheFewerNodesReportThatTheyAreApart(t *testing.T) {
	others := map[netip.Addr]string{}
	for i, addr := range addrsOf("172.18.0.1", "172.18.0.2", "172.18.0.3") {
		others[addr] = string(rune('a' + i))
	}
	if got := describeL2SegmentSplit(others, addrsOf("172.18.0.3")); len(got) > 0 {
		t.Errorf("a node that is apart from one of three reports %q", got)
	}
	if got := describeL2SegmentSplit(others, addrsOf("172.18.0.3", "172.18.0.1")); len(got) != 1 || !strings.Contains(got[0], "node a, c, so") {
		t.Errorf("a node that is apart from two of three reports %q", got)
	}
}

func addrsOf(texts ...string) (all []netip.Addr) {
	for _, text := range texts {
		all = append(all, netip.MustParseAddr(text))
	}
	return all
}

func prefixes(texts ...string) (all []netip.Prefix) {
	for _, text := range texts {
		all = append(all, netip.MustParsePrefix(text))
	}
	return all
}
