package poolstatus

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go4.org/netipx"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

func endpointOf(name, uid, version string, ips ...v2beta1.EndpointInterface) *holder.Endpoint {
	e := &v2beta1.SpiderEndpoint{}
	e.Namespace, e.Name, e.ResourceVersion = "default", name, version
	e.Status.Current = v2beta1.EndpointPod{UID: uid, IPs: ips}
	return holder.NewEndpoint(e)
}

func TestEveryAddressInUseIsCountedOnce(t *testing.T) {
	records := holder.ClusterObjects{Endpoints: []*holder.Endpoint{
		endpointOf("web-0", "u0", "10", v2beta1.EndpointInterface{
			Interface: "eth0", IPv4: "10.6.168.101/16", IPv4Pool: "blue", IPv6: "fd00:6::1/112", IPv6Pool: "six",
		}),
		endpointOf("young", "u1", "100", v2beta1.EndpointInterface{Interface: "eth0", IPv4: "10.6.168.102/16", IPv4Pool: "blue"}),
		endpointOf("old", "u2", "20", v2beta1.EndpointInterface{Interface: "eth0", IPv4: "10.6.168.102/16", IPv4Pool: "blue"}),
		endpointOf("green", "u3", "30", v2beta1.EndpointInterface{Interface: "eth0", IPv4: "10.6.168.203/16", IPv4Pool: "green"}),
		endpointOf("moved", "u5", "30", v2beta1.EndpointInterface{Interface: "eth0", IPv4: "10.6.168.103/16", IPv4Pool: "green"}),
		endpointOf("broken", "u4", "40", v2beta1.EndpointInterface{Interface: "eth0", IPv4: "?", IPv4Pool: "blue"}),
	}}
	pin := func(addr, pod string) {
		id := lease.Identity{Namespace: "default", Pod: pod, Interface: "eth0"}
		block := lease.Block{Pins: []lease.Pin{{Addr: netip.MustParseAddr(addr), Identity: id}}}
		records.Blocks = append(records.Blocks, &ipblock.Object{Block: block})
	}
	pin("10.6.168.101", "web-0")
	pin("10.6.168.104", "web-1")
	var ips netipx.IPSetBuilder
	ips.AddRange(netipx.MustParseIPRange("10.6.168.101-10.6.168.110"))
	addresses, _ := ips.IPSet()
	blue := holder.PoolScope{Pool: "blue", Addresses: addresses}
	text, err := v2beta1.EncodeAllocations(toAllocations(holder.Find(records, holder.PolicyForPoolStatus(blue))))
	if err != nil {
		t.Fatal(err)
	}
	want := `{"10.6.168.101":{"pod":"default/web-0","podUid":"u0"},` +
		`"10.6.168.102":{"pod":"default/young","podUid":"u1"},` +
		`"10.6.168.103":{"pod":"default/moved","podUid":"u5"},` +
		`"10.6.168.104":{"pod":"default/web-1","podUid":""}}`
	if diff := cmp.Diff(want, *text); diff != "" {
		t.Errorf("allocatedIPs (-want +got):\n%s", diff)
	}
}

// TestPoolIsScarceWhenNoAddressIsLeft compares allLeasedOrPinned with a look at every address of random
// pools and blocks.
func TestPoolIsScarceWhenNoAddressIsLeft(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	base := netip.MustParseAddr("10.6.0.0").As4()
	at := func(i int) netip.Addr {
		b := base
		b[2], b[3] = byte(i>>8), byte(i)
		return netip.AddrFrom4(b)
	}
	seen := map[bool]int{}
	for range 3000 {
		var items []string
		member := map[int]bool{}
		for range 1 + random.IntN(3) {
			from := random.IntN(60)
			to := from + random.IntN(20)
			items = append(items, fmt.Sprintf("%s-%s", at(from), at(to)))
			for i := from; i <= to; i++ {
				member[i] = true
			}
		}
		addrs, err := v2beta1.ParseRanges(items)
		if err != nil {
			t.Fatal(err)
		}
		blocks := map[netip.Prefix]lease.Set{}
		left := false
		for i := range 80 {
			if member[i] && random.IntN(100) < 2 {
				left = true
				continue
			}
			if !member[i] && random.IntN(2) == 0 {
				continue
			}
			blocks[lease.BlockOf(at(i))] |= 1 << lease.Offset(at(i))
		}
		got := allLeasedOrPinned(addrs, func(p netip.Prefix) lease.Set { return blocks[p] })
		if got == left {
			t.Fatalf("%v with %v: scarce %v, want %v", items, blocks, got, !left)
		}
		seen[got]++
	}
	if seen[true] < 100 || seen[false] < 100 {
		t.Errorf("one-sided histories: %v", seen)
	}
}

func TestHugeOrEmptyPoolIsNotScarce(t *testing.T) {
	huge, err := v2beta1.ParseRanges([]string{"fd00::-fd00::ffff:ffff:ffff:ffff"})
	if err != nil {
		t.Fatal(err)
	}
	asked := 0
	taken := func(netip.Prefix) lease.Set {
		if asked++; asked > 1000 {
			return 0
		}
		return 1<<lease.Size - 1
	}
	if allLeasedOrPinned(huge, taken) || asked != 1001 {
		t.Error("a pool of 2^64 addresses is scarce after 1000 blocks")
	}
	none, err := v2beta1.ParseRanges(nil)
	if err != nil {
		t.Fatal(err)
	}
	if allLeasedOrPinned(none, taken) {
		t.Error("a pool without addresses asks agents to yield")
	}
}

func TestInvalidPoolIsNotUsableUntilItIsCorrected(t *testing.T) {
	pool := &v2beta1.SpiderIPPool{}
	setUsableCondition(pool, nil, nil)
	if len(pool.Status.Conditions) != 0 {
		t.Errorf("conditions of a pool that is as it should be: %v", pool.Status.Conditions)
	}
	setUsableCondition(pool, nil, errors.New("spec.ips[0]: correct it"))
	c := meta.FindStatusCondition(pool.Status.Conditions, v2beta1.ConditionUsable)
	if c == nil || c.Status != metav1.ConditionFalse || c.Message != "spec.ips[0]: correct it" {
		t.Errorf("conditions %v, want the advice", pool.Status.Conditions)
	}
	setUsableCondition(pool, nil, nil)
	if !meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionUsable) {
		t.Errorf("conditions %v, want it usable again", pool.Status.Conditions)
	}
}

func TestStatusWithALongListIsWrittenRarelyButForItsConditions(t *testing.T) {
	status := func(bytes int, scarce metav1.ConditionStatus) *v2beta1.IPPoolStatus {
		list := strings.Repeat("x", bytes)
		return &v2beta1.IPPoolStatus{AllocatedIPs: &list, Conditions: []metav1.Condition{{Type: v2beta1.ConditionScarce, Status: scarce}}}
	}
	const (
		no, yes = metav1.ConditionFalse, metav1.ConditionTrue
		long    = maxAllocatedIPsBytes/2 - watchEventOverheadBytes
	)
	for name, test := range map[string]struct {
		was, is *v2beta1.IPPoolStatus
		agents  int
		want    time.Duration
	}{
		"first":            {&v2beta1.IPPoolStatus{}, status(long, no), 1000, 0},
		"without a list":   {status(0, no), status(0, no), 1024, 2 * time.Second},
		"one agent":        {status(0, no), status(long, no), 1, time.Second / 8},
		"long":             {status(0, no), status(long, no), 80, 10 * time.Second},
		"was long":         {status(long, no), status(0, no), 80, 10 * time.Second},
		"long, and scarce": {status(long, no), status(long, yes), 80, 0},
		"long, no more so": {status(long, yes), status(long, no), 80, 0},
	} {
		if got := statusWriteInterval(test.was, test.is, test.agents); got != test.want {
			t.Errorf("%s: written again after %s, want %s", name, got, test.want)
		}
	}
}

// An API server tells each of its watchers of a write, all at about one time.
func TestOneWriteOfAStatusCostsAllAgentsTogetherNoMoreThanItMay(t *testing.T) {
	for _, agents := range []int{0, 1, 64, 65, 1000, 5000} {
		longest := allocatedIPsByteLimit(agents)
		if longest > maxAllocatedIPsBytes || longest*agents > maxWatchBytesPerWrite {
			t.Errorf("%d agents are told of a list of %d bytes", agents, longest)
		}
		if agents <= 64 && longest != maxAllocatedIPsBytes {
			t.Errorf("%d agents are told of %d bytes at most although more costs little", agents, longest)
		}
	}
}
