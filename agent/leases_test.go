package agent

import (
	"encoding/json"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func pool(t *testing.T, plenty int, ranges string) lessee.Pool {
	t.Helper()
	r, err := netipx.ParseIPRange(ranges)
	if err != nil {
		t.Fatal(err)
	}
	var b netipx.IPSetBuilder
	b.AddRange(r)
	set, err := b.IPSet()
	if err != nil {
		t.Fatal(err)
	}
	return lessee.Pool{Name: ranges, Ranges: set, Plenty: plenty}
}

// detailed is a pool of which nothing is taken ahead, with what an endpoint says
// of its addresses.
func detailed(t *testing.T, ranges string) lessee.Pool {
	t.Helper()
	p := pool(t, 0, ranges)
	p.Detail = func(addr netip.Addr) json.RawMessage {
		raw, err := cluster.AddressConfig{Pool: "p", Prefix: netip.PrefixFrom(addr, 16)}.Encode()
		if err != nil {
			t.Error(err)
		}
		return raw
	}
	return p
}

func addrs(text ...string) (addrs []netip.Addr) {
	for _, s := range text {
		addrs = append(addrs, netip.MustParseAddr(s))
	}
	return addrs
}

func TestSurplusIsWhatThisNodeDoesNotNeed(t *testing.T) {
	at := func(justFreed ...netip.Addr) func(netip.Addr, bool) bool {
		return func(a netip.Addr, inScarcePool bool) bool { return !inScarcePool && slices.Contains(justFreed, a) }
	}
	free := addrs("10.0.0.1", "10.0.0.2", "10.0.0.3", "10.9.0.1")
	rich, scarce := pool(t, 1, "10.0.0.0-10.0.0.9"), pool(t, 0, "10.0.0.0-10.0.0.9")
	used := pool(t, 0, "10.0.0.2-10.0.0.3")
	other := scarce
	other.Name = "other"
	for _, c := range []struct {
		name    string
		recent  []lessee.Pool
		waiting map[string]int
		freed   []netip.Addr
		want    []netip.Addr
	}{
		{"a rich pool keeps two claims", []lessee.Pool{rich}, nil, nil, addrs("10.0.0.3", "10.9.0.1")},
		{"a scarce pool keeps nothing", []lessee.Pool{scarce}, nil, nil, free},
		{"no pool in use keeps nothing", nil, nil, nil, free},
		{"what came free just now stays", nil, nil, addrs("10.0.0.2"), addrs("10.0.0.1", "10.0.0.3", "10.9.0.1")},
		{"not of a scarce pool, though", []lessee.Pool{used}, nil, addrs("10.0.0.1", "10.0.0.2"), addrs("10.0.0.2", "10.0.0.3", "10.9.0.1")},
		{"a scarce pool keeps what pods wait for", []lessee.Pool{scarce}, map[string]int{scarce.Name: 2}, nil, addrs("10.0.0.3", "10.9.0.1")},
		{"a rich pool keeps what pods wait for, beyond its two claims", []lessee.Pool{rich}, map[string]int{rich.Name: 3}, nil, addrs("10.9.0.1")},
		{"a rich pool keeps two claims beside what a pod waits for", []lessee.Pool{rich}, map[string]int{rich.Name: 1}, nil, addrs("10.9.0.1")},
		{"what pods wait for is kept where a scarce pool overlaps theirs", []lessee.Pool{rich, other}, map[string]int{rich.Name: 1}, nil, addrs("10.0.0.2", "10.0.0.3", "10.9.0.1")},
		{"a scarce pool keeps nothing, where a rich one overlaps it", []lessee.Pool{rich, scarce}, nil, nil, free},
		{"an address counts for one pool only", []lessee.Pool{rich, rich}, nil, nil, addrs("10.9.0.1")},
	} {
		t.Run(c.name, func(t *testing.T) {
			waiting := func(pool string) int { return c.waiting[pool] }
			if got := surplusAddresses(free, c.recent, waiting, at(c.freed...)); !slices.Equal(got, c.want) {
				t.Errorf("surplus is %v, want %v", got, c.want)
			}
		})
	}
}

func TestFreedAddressOfAScarcePoolStaysBrieflyAndOnlyWhilePodsStart(t *testing.T) {
	now := time.Unix(1000, 0)
	clock := func() time.Time { return now }
	l := &leaseLoop{now: clock, demand: newAddressDemand(&poolCache{}, surveyed, clock)}
	scarce, free := pool(t, 0, "10.0.0.0-10.0.0.9"), addrs("10.0.0.1")
	yields := func(when string, want bool) {
		t.Helper()
		l.recordWhenAddressesBecameFree(free)
		if got := len(surplusAddresses(free, []lessee.Pool{scarce}, l.demand.countWaitingPods, l.isKeptForNextPod)) > 0; got != want {
			t.Errorf("%s: the node yields the address: %t, want %t", when, got, want)
		}
	}
	l.demand.markPoolUsed(scarce.Name)
	now = now.Add(minFreeTimeBeforeYield)
	yields("on a quiet node", true)
	l.demand.markPoolUsed(scarce.Name)
	yields("while pods start", false)
	now = now.Add(minFreeTimeInScarcePool)
	l.demand.markPoolUsed(scarce.Name)
	yields("when none of them has taken it", true)
}

func TestReserveIsHalfAClaimAndOneForEachPodThatIsExpected(t *testing.T) {
	const name = "10.0.0.0-10.0.0.9"
	stored := cacheOf[*v2beta1.SpiderIPPool](t)
	stored.add(&v2beta1.SpiderIPPool{Name: name})
	l := &leaseLoop{demand: newAddressDemand(&poolCache{informer: stored.Informer}, surveyed, time.Now)}
	free := addrs("10.0.0.1", "10.9.0.1", "10.9.0.2")
	lacking := func(when string, wants map[int]int) {
		t.Helper()
		for plenty, want := range wants {
			if got := l.countMissingSpareAddresses(pool(t, plenty, name), free); got != want {
				t.Errorf("%s: with claims of %d and one address free, %d are lacking, want %d", when, plenty, got, want)
			}
		}
	}
	lacking("no pod is expected", map[int]int{0: 0, 1: 0, 3: 0, 4: 1, 16: 7})
	for _, uid := range []string{"a", "b", "c"} {
		l.demand.expectAddFromPod(uid, [][]lessee.Pool{{pool(t, 1, name)}})
	}
	lacking("three pods are", map[int]int{0: 2, 1: 2, 16: 10})
	l.demand.markPoolsExhausted([]string{name})
	lacking("the pool is exhausted", map[int]int{0: 0, 16: 0})
}

// Else each restart would yield what its node has leased ahead, and the next
// pods would wait for a claim.
func TestPoolsThatPodsHaveAddressesOfAreInUseAfterARestart(t *testing.T) {
	d := newAddressDemand(&poolCache{}, surveyed, func() time.Time { return time.Unix(1000, 0) })
	d.markJournalPoolsUsed([]lessee.Entry{
		{State: lessee.Assigned, Detail: json.RawMessage(`{"pool":"rich","prefix":"10.6.168.101/16"}`)},
		{State: lessee.Retained, Detail: json.RawMessage(`{"pool":"of-an-identity","prefix":"10.7.0.1/16"}`)},
		{State: lessee.Cooling},
	})
	want := map[string]time.Time{"rich": time.Unix(1000, 0), "of-an-identity": time.Unix(1000, 0)}
	if diff := cmp.Diff(want, d.lastUsed); diff != "" {
		t.Errorf("in use (-want +got):\n%s", diff)
	}
}
