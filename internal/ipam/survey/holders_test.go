package survey

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// running is a pod with addresses in its status.
func running(name string, ips ...string) *corev1.Pod {
	p := &corev1.Pod{
		Namespace: "default", Name: name, UID: types.UID("uid-" + name), Annotations: map[string]string{},
		Spec:   corev1.PodSpec{NodeName: "a", Containers: []corev1.Container{{Name: "c"}}},
		Status: corev1.PodStatus{Phase: corev1.PodRunning},
	}
	for _, ip := range ips {
		p.Status.PodIPs = append(p.Status.PodIPs, corev1.PodIP{IP: ip})
	}
	return p
}

// withNetworks adds the annotations of a pod with further networks: those that it asks for,
// and what Multus says of them, interface=address.
func withNetworks(p *corev1.Pod, asked string, status ...string) *corev1.Pod {
	var elements []string
	for _, s := range status {
		ifname, ip, _ := strings.Cut(s, "=")
		elements = append(elements, fmt.Sprintf(`{"name":"n","interface":%q,"ips":[%q]}`, ifname, ip))
	}
	p.Annotations["k8s.v1.cni.cncf.io/networks"] = asked
	p.Annotations["k8s.v1.cni.cncf.io/network-status"] = "[" + strings.Join(elements, ",") + "]"
	return p
}

func endpoint(pod, ownerKind, addr string) lease.Endpoint {
	return lease.Endpoint{
		Namespace: "default", Pod: pod, PodUID: "uid-" + pod, Node: "a", OwnerKind: ownerKind, Sticky: ownerKind == "StatefulSet",
		Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: netip.MustParseAddr(addr)}},
	}
}

// text is the holders as a list of address, kind, pod and interface.
func text(holders map[netip.Addr]holder.Evidence) (lines []string) {
	for _, addr := range slices.SortedFunc(maps.Keys(holders), netip.Addr.Compare) {
		id := holders[addr].Holder.Identity()
		lines = append(lines, strings.Join(strings.Fields(fmt.Sprintln(addr, id.Kind, id.Pod, id.Interface)), " "))
	}
	return lines
}

func TestSurveyFindsTheHolderOfEachAddress(t *testing.T) {
	hostNetwork, finished := running("proxy", "10.0.0.20"), running("job", "10.0.0.21")
	hostNetwork.Spec.HostNetwork = true
	finished.Status.Phase = corev1.PodSucceeded
	finished.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "c", State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}}}}
	pending := withNetworks(running("pending"), "n", "net1=10.0.0.2")
	pending.Spec.NodeName, pending.Status = "", corev1.PodStatus{Phase: corev1.PodPending}
	ofOperator := endpoint("pg-1", "Cluster", "10.0.0.1")
	ofOperator.Sticky, ofOperator.EndsWith = true, lease.Reference{APIVersion: "postgresql.cnpg.io/v1", Kind: "Cluster", Name: "pg", UID: "u"}
	exported := endpoint("db-0", "StatefulSet", "10.0.0.1")
	exported.PodUID, exported.Node = "", ""
	for _, c := range []struct {
		claim     string
		pods      []*corev1.Pod
		endpoints []lease.Endpoint
		left      map[string]string // address to pod UID
		rules     identity.AddressKeepingRules
		closed    bool // the pool is for other namespaces
		want      []string
	}{
		{claim: "a pod has what its status names", pods: []*corev1.Pod{running("web", "10.0.0.1", "fd00::1")}, want: []string{"10.0.0.1 Pod web eth0", "fd00::1 Pod web eth0"}},
		{claim: "also on further interfaces", pods: []*corev1.Pod{withNetworks(running("web", "10.0.0.1"), "n", "eth0=10.0.0.1", "net1=10.0.0.2")},
			want: []string{"10.0.0.1 Pod web eth0", "10.0.0.2 Pod web net1"}},
		{claim: "an annotation counts for no more interfaces than the pod asks for", pods: []*corev1.Pod{withNetworks(running("web", "10.0.0.1"), "", "net1=10.0.0.2", "net2=10.0.0.3")},
			want: []string{"10.0.0.1 Pod web eth0"}},
		{claim: "nor for several addresses of an interface", pods: []*corev1.Pod{withNetworks(running("web", "10.0.0.1"), "n", "eth0=10.0.0.9", "net1=10.0.0.2", "net1=10.0.0.3")},
			want: []string{"10.0.0.1 Pod web eth0", "10.0.0.2 Pod web net1"}},
		{claim: "pods of the host's network and finished ones have none", pods: []*corev1.Pod{hostNetwork, finished}},
		{claim: "the address of a StatefulSet's pod is its identity's", pods: []*corev1.Pod{running("db-0", "10.0.0.1")},
			endpoints: []lease.Endpoint{endpoint("db-0", "StatefulSet", "10.0.0.1")}, rules: identity.AddressKeepingRules{StatefulSets: true}, want: []string{"10.0.0.1 db-0 eth0"}},
		{claim: "also while there is no pod", endpoints: []lease.Endpoint{endpoint("db-0", "StatefulSet", "10.0.0.1")},
			rules: identity.AddressKeepingRules{StatefulSets: true}, want: []string{"10.0.0.1 db-0 eth0"}},
		{claim: "the address of an operator's pod is its identity's, whatever the rules", endpoints: []lease.Endpoint{ofOperator}, want: []string{"10.0.0.1 pg-1 eth0"}},
		{claim: "but not if StatefulSets keep nothing", pods: []*corev1.Pod{running("db-0", "10.0.0.1")},
			endpoints: []lease.Endpoint{endpoint("db-0", "StatefulSet", "10.0.0.1")}, want: []string{"10.0.0.1 Pod db-0 eth0"}},
		{claim: "an endpoint shows the address of a pod whose status has none yet", pods: []*corev1.Pod{running("web")},
			endpoints: []lease.Endpoint{endpoint("web", "Deployment", "10.0.0.1")}, want: []string{"10.0.0.1 Pod web eth0"}},
		{claim: "an endpoint of a pod that is gone shows nothing", endpoints: []lease.Endpoint{endpoint("web", "Deployment", "10.0.0.1")}},
		{claim: "allocations of another IPAM count for pods that exist", pods: []*corev1.Pod{running("web")},
			left: map[string]string{"10.0.0.1": "uid-web", "10.0.0.2": "uid-gone"}, want: []string{"10.0.0.1 Pod web eth0"}},
		{claim: "an annotation counts for nothing in a pool that is closed to the pod", closed: true,
			pods: []*corev1.Pod{withNetworks(running("web", "10.0.0.1"), "n", "eth0=10.0.0.1", "net1=10.0.0.2")}, want: []string{"10.0.0.1 Pod web eth0"}},
		{claim: "nor for a pod that never ran", pods: []*corev1.Pod{pending}},
		{claim: "the kubelet's report outranks an annotation", pods: []*corev1.Pod{withNetworks(running("a", "10.1.0.1"), "n", "net1=10.0.0.1"), running("b", "10.0.0.1")},
			want: []string{"10.0.0.1 Pod b eth0"}},
		{claim: "neither of two pods can ask for an address that both annotations name",
			pods: []*corev1.Pod{withNetworks(running("a", "10.1.0.1"), "n", "net1=10.0.0.1"), withNetworks(running("b", "10.1.0.2"), "n", "net1=10.0.0.1")},
			want: []string{"10.0.0.1 Pod a pods:several"}},
		{claim: "an export takes no address from a running pod, even if only an annotation shows it",
			pods: []*corev1.Pod{withNetworks(running("old", "10.1.0.1"), "n", "net1=10.0.0.1")}, endpoints: []lease.Endpoint{exported}, want: []string{"10.0.0.1 Pod old net1"}},
		{claim: "addresses outside of the pool are not in it", pods: []*corev1.Pod{running("web", "10.1.0.1")}},
	} {
		var pods []holder.Pod
		for _, stored := range c.pods {
			if p, ok := holder.PodOf(stored); ok {
				pods = append(pods, p)
			}
		}
		left := map[netip.Addr]v2beta1.Allocation{}
		for addr, uid := range c.left {
			left[netip.MustParseAddr(addr)] = v2beta1.Allocation{PodUID: uid}
		}
		var b netipx.IPSetBuilder
		b.AddPrefix(netip.MustParsePrefix("10.0.0.0/24"))
		b.AddPrefix(netip.MustParsePrefix("fd00::/64"))
		pool, err := b.IPSet()
		if err != nil {
			t.Fatal(err)
		}
		isOpen := func(context.Context, string, netip.Addr) (bool, error) { return !c.closed, nil }
		snapshot := newAddressUsageSnapshot(time.Time{}, pods, c.endpoints, c.rules)
		found, err := snapshot.holdersInPool(t.Context(), pool, left, isOpen)
		if err != nil {
			t.Fatal(err)
		}
		pools := []*v2beta1.SpiderIPPool{{Spec: v2beta1.IPPoolSpec{NamespaceName: map[bool][]string{true: {"other"}}[c.closed]}}}
		addAwaitedAddresses(found, slices.DeleteFunc(snapshot.awaited, func(r Request) bool { return r.Check(pools, nil, nil) != nil }))
		if diff := cmp.Diff(c.want, text(found)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.claim, diff)
		}
	}
}

func TestAddressesThatAnAgentHasAssignedAreNotPinned(t *testing.T) {
	b, err := lease.NewBlock(netip.MustParsePrefix("10.0.0.0/28"))
	if err != nil {
		t.Fatal(err)
	}
	b.Claim(lease.Node{Name: "a", UID: "1"}, 1<<1|1<<2)
	holders := map[netip.Addr]holder.Evidence{}
	for i, node := range []string{"a", "b", "b"} {
		p := holder.Pod{Namespace: "default", Name: fmt.Sprint("p", i+1), Node: node}
		holders[b.Addr(i+1)] = p.WeakestEvidenceFor(lease.EndpointAddress{Interface: "eth0", Addr: b.Addr(i + 1)})
	}
	onNode := b.Clone()
	addrs := slices.Collect(maps.Keys(holders))
	if changed, err := (&usedAddressPinner{holders: holders, onNode: true}).pinInBlock(&onNode, addrs); !changed || err != nil || onNode.Pinned() != 1<<3 {
		t.Errorf("the agent of a node pins %v, want the address that no node leases", onNode.Pinned())
	}
	if changed, err := (&usedAddressPinner{holders: holders}).pinInBlock(&b, addrs); !changed || err != nil {
		t.Errorf("nothing was pinned: %v", err)
	}
	if _, pinned := b.PinAt(b.Addr(1)); pinned || b.Pinned() != 1<<2|1<<3 {
		t.Errorf("pinned are %v, want the addresses that the pods' own node does not lease", b.Pinned())
	}
}

func TestOnlyTheControllerReplacesThePinOfAWaitingPod(t *testing.T) {
	want := lease.Pin{Addr: netip.MustParseAddr("10.6.0.1"), Identity: lease.Identity{Namespace: "default", Pod: "db-0", Interface: "eth0"}}
	holders := map[netip.Addr]holder.Evidence{want.Addr: {Addr: want.Addr, Holder: want.Holder()}}
	for _, onNode := range []bool{true, false} {
		b, err := lease.NewBlock(lease.BlockOf(want.Addr))
		if err != nil || !b.Hold(want.Addr, want.Identity.Waiting()) {
			t.Fatal("the address cannot be pinned: ", err)
		}
		if changed, err := (&usedAddressPinner{holders: holders, onNode: onNode}).pinInBlock(&b, []netip.Addr{want.Addr}); changed == onNode || err != nil {
			t.Errorf("on a node: %t, the pin is replaced: %t, %v", onNode, changed, err)
		}
	}
}
