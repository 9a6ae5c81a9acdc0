package gc_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-ipam/holdfast/internal/controller/gc"
	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

var (
	worker  = lease.Node{Name: "worker-1", UID: "node-1"}
	addr101 = netip.MustParseAddr("10.6.168.101")
	block   = lease.Name(lease.BlockOf(addr101))
)

// history is a cluster with a StatefulSet "default/web", and the faults of its calls.
type history struct {
	*leasetest.Cluster
	t   *testing.T
	set *keep.StatefulSet
	err error
	// on is run at the nth call of a method.
	on   map[string]func() leasetest.Fault
	seen map[string]int
	// armed, if any, decides instead.
	armed func(leasetest.Call) leasetest.Fault
}

func newHistory(t *testing.T, replicas int32) *history {
	h := &history{
		t: t, set: &keep.StatefulSet{Replicas: replicas, Retention: identity.StatefulSetRetention{UID: "web"}},
		on: map[string]func() leasetest.Fault{}, seen: map[string]int{},
	}
	h.Cluster = leasetest.NewCluster(h.fault)
	return h
}

func (h *history) fault(call leasetest.Call) leasetest.Fault {
	if h.armed != nil {
		return h.armed(call)
	}
	h.seen[call.Method]++
	key := fmt.Sprintf("%s %d", call.Method, h.seen[call.Method])
	f := h.on[key]
	delete(h.on, key)
	if f == nil {
		return leasetest.Fault{}
	}
	return f()
}

func (h *history) collector() *gc.Collector {
	return &gc.Collector{
		Cluster: h.Cluster,
		StatefulSet: func(_ context.Context, namespace, name string) (keep.StatefulSet, error) {
			switch {
			case h.err != nil:
				return keep.StatefulSet{}, h.err
			case h.set == nil || namespace != "default" || name != "web":
				return keep.StatefulSet{}, lease.ErrNotFound
			}
			return *h.set, nil
		},
	}
}

func identityOf(pod string) lease.Identity {
	return lease.Identity{Namespace: "default", Pod: pod, Interface: "eth0"}
}

// place gives the pod's identity an address, as its node's agent would.
func (h *history) place(pod string, addr netip.Addr) {
	h.t.Helper()
	h.change(func(b *lease.Block) error {
		b.Claim(worker, 1<<lease.Offset(addr))
		return b.Pin(worker.UID, addr, identityOf(pod))
	})
	_, err := h.PutEndpoint(h.t.Context(), lease.Endpoint{
		Namespace: "default", Pod: pod, Sticky: true,
		Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: addr}},
	})
	if err != nil {
		h.t.Fatal(err)
	}
	clear(h.seen)
}

func (h *history) change(how func(*lease.Block) error) {
	h.t.Helper()
	b, err := h.Block(h.t.Context(), block)
	if errors.Is(err, lease.ErrNotFound) {
		b, err = lease.NewBlock(lease.BlockOf(addr101))
	}
	if err == nil {
		err = how(&b)
	}
	if err == nil {
		_, err = h.PutBlock(h.t.Context(), b)
	}
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *history) pin(addr netip.Addr) (lease.Pin, bool) {
	for _, b := range h.Blocks() {
		if p, ok := b.PinAt(addr); ok {
			return p, true
		}
	}
	return lease.Pin{}, false
}

func (h *history) wantPinned(pod string, addr netip.Addr) {
	h.t.Helper()
	want := lease.Pin{Addr: addr, Identity: identityOf(pod)}
	got, _ := h.pin(addr)
	if diff := cmp.Diff(want, got, cmp.Comparer(func(x, y netip.Addr) bool { return x == y })); diff != "" {
		h.t.Errorf("pin of %s (-want +got):\n%s\n%s", addr, diff, h)
	}
}

func (h *history) wantUnpinned(addr netip.Addr) {
	h.t.Helper()
	if p, ok := h.pin(addr); ok {
		h.t.Errorf("%s is still pinned: %+v\n%s", addr, p, h)
	}
}

// collect calls the collector until it has no error, at most ten times.
func (h *history) collect() gc.BlockCleanupResult {
	h.t.Helper()
	var err error
	for range 10 {
		var done gc.BlockCleanupResult
		if done, err = h.collector().RemoveUnneededPins(h.t.Context(), block, nil); err == nil {
			return done
		}
	}
	h.t.Fatalf("the collector does not come to an end: %v", err)
	return gc.BlockCleanupResult{}
}

func TestScaleDownGivesPinAndEndpointBack(t *testing.T) {
	h := newHistory(t, 1)
	h.place("web-1", addr101)
	done := h.collect()
	h.wantUnpinned(addr101)
	if len(done.Removed) != 1 || done.Removed[0].Identity != identityOf("web-1") {
		t.Errorf("removed %v, want the pin of web-1", done.Removed)
	}
	if _, err := h.collector().CleanUpEndpoint(t.Context(), "default", "web-1"); err != nil {
		t.Fatal(err)
	}
	if es := h.Endpoints(); len(es) != 0 {
		t.Errorf("endpoints left: %v", es)
	}
	if got := h.Blocks()[0].LeasedTo(worker.UID).Len(); got != 1 {
		t.Errorf("%d addresses leased, want 1: the lease stays with its node", got)
	}
}

// Half of the sixteen pods of a block go. Pod and endpoint are read in both look-ups and before
// the endpoint is deleted; block and StatefulSet are read once for all of them.
func TestScaleDownCostsSevenRequestsAPodAndAFewForAll(t *testing.T) {
	h := newHistory(t, 8)
	first := lease.BlockOf(addr101).Addr()
	for i, addr := 0, first; i < lease.Size; i, addr = i+1, addr.Next() {
		h.place(fmt.Sprintf("web-%d", i), addr)
	}
	c, sets := h.collector(), 0
	window := c.StatefulSet
	c.StatefulSet = func(ctx context.Context, namespace, name string) (keep.StatefulSet, error) {
		sets++
		return window(ctx, namespace, name)
	}
	before := len(h.Calls())
	done, err := c.RemoveUnneededPins(t.Context(), block, func(p lease.Pin) bool {
		_, ordinal, _ := identity.SplitStatefulSetPodName(p.Identity.Pod)
		return ordinal >= 8
	})
	if err != nil || len(done.Removed) != 8 {
		t.Fatalf("removed %v, %v", done.Removed, err)
	}
	var gone []gc.Pod
	for _, p := range done.Removed {
		gone = append(gone, gc.Pod{Namespace: p.Identity.Namespace, Name: p.Identity.Pod})
	}
	if _, failed, err := c.CleanUpEndpoints(t.Context(), gone); err != nil || len(failed) > 0 {
		t.Fatalf("failed %v, %v", failed, err)
	}
	cost := map[string]int{}
	for _, call := range h.Calls()[before:] {
		cost[call.Method]++
	}
	want := map[string]int{"PodAt": 3 * 8, "Endpoint": 3 * 8, "DeleteEndpoint": 8, "Block": 2, "PutBlock": 2}
	if diff := cmp.Diff(want, cost); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
	if sets != 2 {
		t.Errorf("the StatefulSet was read %d times, want once in each look", sets)
	}
}

func TestUnreadableEndpointLeavesTheOthers(t *testing.T) {
	h := newHistory(t, 0)
	for _, pod := range []string{"web-0", "web-1", "web-2"} {
		h.place(pod, addr101)
		h.change(func(b *lease.Block) error { b.Pins = nil; return nil })
	}
	h.on["Endpoint 2"] = func() leasetest.Fault { return leasetest.Fault{Kind: leasetest.Lost} }
	_, failed, err := h.collector().CleanUpEndpoints(t.Context(), []gc.Pod{{"default", "web-0"}, {"default", "web-1"}, {"default", "web-2"}})
	if diff := cmp.Diff([]gc.Pod{{Namespace: "default", Name: "web-1"}}, failed); diff != "" || err == nil {
		t.Errorf("%v, -want +got:\n%s", err, diff)
	}
	if es := h.Endpoints(); len(es) != 1 || es[0].Pod != "web-1" {
		t.Errorf("left are %v, want web-1", es)
	}
}

// The endpoint is from another IPAM, and its pod is away.
func TestEndpointKeepsTheAddressThatASurveyPinsMeanwhile(t *testing.T) {
	h := newHistory(t, 1)
	h.place("web-0", addr101)
	e := h.Endpoints()[0]
	e.Addresses[0].Detail = []byte(`{"pool":"p"}`)
	if _, err := h.PutEndpoint(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	h.change(func(b *lease.Block) error { b.Pins = nil; return nil })
	c := h.collector()
	c.Surveyed = func(context.Context, string) (bool, error) {
		h.change(func(b *lease.Block) error { b.Hold(addr101, identityOf("web-0")); return nil })
		return true, nil
	}
	if _, err := c.CleanUpEndpoint(t.Context(), "default", "web-0"); err != nil || len(h.Endpoints()) != 1 {
		t.Errorf("%v, want the endpoint kept\n%s", err, h)
	}
}

func TestWantedPinCostsNoWrite(t *testing.T) {
	h := newHistory(t, 2)
	h.place("web-1", addr101)
	before := h.Blocks()[0].Version
	h.collect()
	if _, err := h.collector().CleanUpEndpoint(t.Context(), "default", "web-1"); err != nil {
		t.Fatal(err)
	}
	h.wantPinned("web-1", addr101)
	if after := h.Blocks()[0].Version; after != before || len(h.Endpoints()) != 1 {
		t.Errorf("block went from version %s to %s, want no write\n%s", before, after, h)
	}
}

func TestPodAboveReplicaCountKeepsItsAddressUntilItIsGone(t *testing.T) {
	for _, finished := range []bool{false, true} {
		h := newHistory(t, 1)
		h.place("web-1", addr101)
		h.SetPod("default", "web-1", worker.Name, finished)
		before := h.Blocks()[0].Version
		done := h.collect()
		if after := h.Blocks()[0].Version; len(done.Waiting) != 1 || after != before {
			t.Errorf("finished %v: waiting for %v, version %s to %s, want to wait without a write", finished, done.Waiting, before, after)
		}
		h.wantPinned("web-1", addr101)
		h.DeletePod("default", "web-1")
		h.collect()
		h.wantUnpinned(addr101)
	}
}

func TestScaleUpBehindScaleDownKeepsAddress(t *testing.T) {
	h := newHistory(t, 1)
	h.place("web-1", addr101)
	h.on["PutBlock 1"] = func() leasetest.Fault { // the mark is on its way
		h.set.Replicas = 2
		return leasetest.Fault{}
	}
	h.collect()
	h.wantPinned("web-1", addr101)
}

func TestPodCreatedBehindTheMarkKeepsAddress(t *testing.T) {
	h := newHistory(t, 1)
	h.place("web-1", addr101)
	h.on["PodAt 2"] = func() leasetest.Fault { // the second look begins
		h.SetPod("default", "web-1", worker.Name, false)
		return leasetest.Fault{}
	}
	h.collect()
	h.wantPinned("web-1", addr101)
}

// The pod exists before the mark is stored, although its StatefulSet does not want it:
// its agent has read the pin without a mark and has assigned the address.
func TestPodConfirmedBeforeTheMarkKeepsAddress(t *testing.T) {
	h := newHistory(t, 1)
	h.place("web-1", addr101)
	h.on["PutBlock 1"] = func() leasetest.Fault { // the first look found no pod
		h.SetPod("default", "web-1", worker.Name, false)
		h.wantPinned("web-1", addr101)
		return leasetest.Fault{}
	}
	h.collect()
	h.wantPinned("web-1", addr101)
}

// The pod is ending when the second look-up begins, its StatefulSet is scaled up again,
// and then the pod is gone: at every moment the address was wanted.
func TestPodGoingAwayWhileItsSetGrowsAgainKeepsAddress(t *testing.T) {
	h := newHistory(t, 1)
	h.place("web-1", addr101)
	h.on["PutBlock 1"] = func() leasetest.Fault { // the first look found no pod
		h.SetPod("default", "web-1", worker.Name, false)
		return leasetest.Fault{}
	}
	h.on["PodAt 2"] = func() leasetest.Fault {
		h.set.Replicas = 2
		h.DeletePod("default", "web-1")
		return leasetest.Fault{}
	}
	h.collect()
	h.wantPinned("web-1", addr101)
}

// An endpoint with another address for the pod counts only if that one is pinned for it.
func TestPinStaysWhenTheAddressItWasLeftForIsNotPinned(t *testing.T) {
	h := newHistory(t, 1)
	h.place("web-0", addr101)
	e, err := h.Endpoint(t.Context(), "default", "web-0")
	if err != nil {
		t.Fatal(err)
	}
	e.PodUID = h.SetPod("default", "web-0", worker.Name, false)
	e.Addresses[0].Addr = addr101.Next()
	if _, err := h.PutEndpoint(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	h.collect()
	h.wantPinned("web-0", addr101)
}

func TestUnpinLosesToConfirmingRead(t *testing.T) {
	h := newHistory(t, 1)
	h.place("web-1", addr101)
	h.on["PutBlock 2"] = func() leasetest.Fault { // the second look found no pod
		h.set.Replicas = 2
		h.SetPod("default", "web-1", worker.Name, false)
		h.change(func(b *lease.Block) error { return b.Unmark(addr101, identityOf("web-1")) })
		return leasetest.Fault{}
	}
	_, err := h.collector().RemoveUnneededPins(t.Context(), block, nil)
	if !errors.Is(err, lease.ErrConflict) {
		t.Errorf("removal ended with %v, want a conflict", err)
	}
	h.wantPinned("web-1", addr101)
	h.collect()
	h.wantPinned("web-1", addr101)
}

func TestLateRemovalIsEndedByTheNextUpdate(t *testing.T) {
	h := newHistory(t, 1)
	h.place("web-1", addr101)
	h.on["PutBlock 2"] = func() leasetest.Fault { return leasetest.Fault{Kind: leasetest.Late} }
	if _, err := h.collector().RemoveUnneededPins(t.Context(), block, nil); err == nil {
		t.Fatal("the answer was lost, and the collector reports success")
	}
	h.set.Replicas = 2 // and the removal is still under way
	h.collect()
	if landed := h.Land(); landed != 0 {
		t.Errorf("%d late updates took effect", landed)
	}
	h.wantPinned("web-1", addr101)
}

func TestLateMarkIsTakenOffAgain(t *testing.T) {
	h := newHistory(t, 1)
	h.place("web-1", addr101)
	h.on["PutBlock 1"] = func() leasetest.Fault { return leasetest.Fault{Kind: leasetest.Late} }
	if _, err := h.collector().RemoveUnneededPins(t.Context(), block, nil); err == nil {
		t.Fatal("the answer was lost, and the collector reports success")
	}
	h.set.Replicas = 2
	h.collect()
	if h.Land() != 1 {
		t.Fatal("the mark did not land, the history is not the one meant")
	}
	h.collect()
	h.wantPinned("web-1", addr101)
}

func TestErrorIsNoEvidence(t *testing.T) {
	for _, method := range []string{"Block", "PodAt", "PutBlock"} {
		for n := 1; n <= 2; n++ {
			key := fmt.Sprintf("%s %d", method, n)
			if key == "Block 2" {
				continue // the second look reads no block
			}
			h := newHistory(t, 1)
			h.place("web-1", addr101)
			h.on[key] = func() leasetest.Fault { return leasetest.Fault{Kind: leasetest.Lost} }
			if _, err := h.collector().RemoveUnneededPins(t.Context(), block, nil); err == nil {
				t.Errorf("%s lost: the collector reports success", key)
			}
			if _, ok := h.pin(addr101); !ok {
				t.Errorf("%s lost: the pin is gone", key)
			}
		}
	}
	h := newHistory(t, 1)
	h.place("web-1", addr101)
	h.err = errors.New("the API server is not there")
	if _, err := h.collector().RemoveUnneededPins(t.Context(), block, nil); !errors.Is(err, h.err) {
		t.Errorf("StatefulSet unreadable: %v", err)
	}
	h.wantPinned("web-1", addr101)
}

func TestAddressLeftBehindComesBackWhileThePodRuns(t *testing.T) {
	h := newHistory(t, 1)
	h.place("web-0", addr101)
	uid := h.SetPod("default", "web-0", worker.Name, false)
	next := addr101.Next()
	h.change(func(b *lease.Block) error {
		b.Claim(worker, 1<<lease.Offset(next))
		return b.Pin(worker.UID, next, identityOf("web-0"))
	})
	h.collect()
	h.wantPinned("web-0", addr101) // by its endpoint, the pod may use it
	e := h.Endpoints()[0]
	e.PodUID = uid
	e.Addresses = []lease.EndpointAddress{{Interface: "eth0", Addr: next}}
	if _, err := h.PutEndpoint(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	h.collect()
	h.wantUnpinned(addr101)
	h.wantPinned("web-0", next)
}

func TestErrorKeepsItsOwnPodsPinsOnly(t *testing.T) {
	h := newHistory(t, 0)
	h.place("web-0", addr101)
	h.place("web-1", addr101.Next())
	h.on["PodAt 1"] = func() leasetest.Fault { return leasetest.Fault{Kind: leasetest.Lost} }
	done, err := h.collector().RemoveUnneededPins(t.Context(), block, nil)
	if err == nil || len(done.Removed) != 1 {
		t.Errorf("removed %v, %v, want one pin gone and an error of the other", done.Removed, err)
	}
	h.wantPinned("web-0", addr101)
	h.wantUnpinned(addr101.Next())
	h.collect()
	h.wantUnpinned(addr101)
}

func TestPointerWithoutPinGoes(t *testing.T) {
	h := newHistory(t, 2)
	h.place("web-1", addr101)
	e, err := h.Endpoint(t.Context(), "default", "web-1")
	if err != nil {
		t.Fatal(err)
	}
	kept := e.Addresses
	e.Addresses = append(e.Addresses, lease.EndpointAddress{Interface: "net1", Addr: netip.MustParseAddr("10.7.0.1")})
	if _, err := h.PutEndpoint(t.Context(), e); err != nil {
		t.Fatal(err)
	}

	h.SetPod("default", "web-1", worker.Name, false)
	if waits, err := h.collector().CleanUpEndpoint(t.Context(), "default", "web-1"); err != nil || !waits {
		t.Fatalf("it waits for the end of its pod: %t, %v", waits, err)
	}
	if got := h.Endpoints(); len(got) != 1 || len(got[0].Addresses) != 2 {
		t.Errorf("endpoints %v, want no change while a pod of the name exists", got)
	}
	h.DeletePod("default", "web-1")
	if waits, err := h.collector().CleanUpEndpoint(t.Context(), "default", "web-1"); err != nil || waits {
		t.Fatalf("it waits without a pod: %t, %v", waits, err)
	}
	if got := h.Endpoints(); len(got) != 1 || len(got[0].Addresses) != 1 || got[0].Addresses[0].Addr != kept[0].Addr {
		t.Errorf("endpoints %v, want the one that names the pinned %s only", got, addr101)
	}
}

func TestLaterPodOfTheNameKeepsNoReleasedAddressInAnEndpoint(t *testing.T) {
	h := newHistory(t, 1)
	h.place("web-1", addr101)
	h.collect()
	h.wantUnpinned(addr101)
	h.SetPod("default", "web-1", worker.Name, true)
	if waits, err := h.collector().CleanUpEndpoint(t.Context(), "default", "web-1"); err != nil || waits || len(h.Endpoints()) > 0 {
		t.Errorf("the endpoints are %v, and it waits: %t, %v", h.Endpoints(), waits, err)
	}
}

func TestPointerLosesToPlacement(t *testing.T) {
	h := newHistory(t, 2)
	h.place("web-1", addr101)
	h.change(func(b *lease.Block) error {
		if err := b.MarkReleasing(addr101, identityOf("web-1")); err != nil {
			return err
		}
		return b.Unpin(addr101, identityOf("web-1"))
	})
	h.on["DeleteEndpoint 1"] = func() leasetest.Fault {
		h.SetPod("default", "web-1", worker.Name, false)
		h.change(func(b *lease.Block) error { return b.Pin(worker.UID, addr101, identityOf("web-1")) })
		e := h.Endpoints()[0]
		e.PodUID = "new"
		if _, err := h.PutEndpoint(t.Context(), e); err != nil {
			t.Error(err)
		}
		return leasetest.Fault{}
	}
	if _, err := h.collector().CleanUpEndpoint(t.Context(), "default", "web-1"); !errors.Is(err, lease.ErrConflict) {
		t.Errorf("deletion ended with %v, want a conflict", err)
	}
	if len(h.Endpoints()) != 1 {
		t.Error("the endpoint of a pod that was placed meanwhile is gone")
	}
}

func TestDeletedEndpointIsWrittenAnewWithWhatIsPinned(t *testing.T) {
	h := newHistory(t, 2)
	h.place("web-1", addr101)
	deleted := h.Endpoints()[0]
	deleted.Addresses = append(deleted.Addresses, lease.EndpointAddress{Interface: "net1", Addr: netip.MustParseAddr("10.7.0.1")})
	for _, there := range []bool{true, false} {
		if !there {
			if err := h.DeleteEndpoint(t.Context(), h.Endpoints()[0]); err != nil {
				t.Fatal(err)
			}
		}
		if err := h.collector().RecreateEndpoint(t.Context(), deleted); err != nil {
			t.Fatal(err)
		}
		if got := h.Endpoints(); len(got) != 1 || len(got[0].Addresses) != 1 || got[0].Addresses[0].Addr != addr101 {
			t.Errorf("where there is one, %t: endpoints %v, want the one that names the pinned %s only", there, got, addr101)
		}
	}
	*h.set = keep.StatefulSet{}
	h.collect()
	if err := h.DeleteEndpoint(t.Context(), h.Endpoints()[0]); err != nil {
		t.Fatal(err)
	}
	if err := h.collector().RecreateEndpoint(t.Context(), deleted); err != nil || len(h.Endpoints()) > 0 {
		t.Errorf("without a pin: endpoints %v, %v", h.Endpoints(), err)
	}
}

func TestEndpointOfStatelessPodIsLeftAlone(t *testing.T) {
	h := newHistory(t, 0)
	if _, err := h.PutEndpoint(t.Context(), lease.Endpoint{Namespace: "default", Pod: "nginx-x2x4z"}); err != nil {
		t.Fatal(err)
	}
	if _, err := h.collector().CleanUpEndpoint(t.Context(), "default", "nginx-x2x4z"); err != nil {
		t.Fatal(err)
	}
	if len(h.Endpoints()) != 1 {
		t.Error("the endpoint is gone")
	}
}

func TestEmptyBlockGoes(t *testing.T) {
	h := newHistory(t, 0)
	h.change(func(*lease.Block) error { return nil })
	if done := h.collect(); !done.Deleted || len(h.Blocks()) != 0 {
		t.Errorf("%+v, blocks left: %v", done, h.Blocks())
	}
	if done := h.collect(); done.Deleted {
		t.Error("a block that does not exist was deleted")
	}
}

func TestEmptyBlockClaimedMeanwhileStays(t *testing.T) {
	h := newHistory(t, 0)
	h.change(func(*lease.Block) error { return nil })
	h.on["DeleteBlock 1"] = func() leasetest.Fault {
		h.change(func(b *lease.Block) error { b.Claim(worker, 1); return nil })
		return leasetest.Fault{}
	}
	h.collect()
	if len(h.Blocks()) != 1 {
		t.Error("a block with a lease was deleted")
	}
}

func TestStatelessPinLastsAsLongAsItsPod(t *testing.T) {
	h := newHistory(t, 2)
	h.place("web-1", addr101)
	h.SetPod("default", "web-1", worker.Name, false)
	c := h.collector()
	c.Stateless = true
	for _, exists := range []bool{true, false} {
		if !exists {
			h.DeletePod("default", "web-1")
		}
		if _, err := c.RemoveUnneededPins(t.Context(), block, nil); err != nil {
			t.Fatal(err)
		}
		if _, pinned := h.pin(addr101); pinned != exists {
			t.Errorf("pod exists %v, pinned %v", exists, pinned)
		}
	}
}

func TestEmptiedEndpointStaysUntilItsLastPinIsGone(t *testing.T) {
	h := newHistory(t, 2)
	h.place("web-1", addr101)
	e, err := h.Endpoint(t.Context(), "default", "web-1")
	if err != nil {
		t.Fatal(err)
	}
	e.Addresses = nil
	if _, err := h.PutEndpoint(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	c := h.collector()
	c.HasPins = func(string, string) bool { _, pinned := h.pin(addr101); return pinned }
	if waits, err := c.CleanUpEndpoint(t.Context(), "default", "web-1"); err != nil || !waits || len(h.Endpoints()) != 1 {
		t.Fatalf("beside a pin: waits %t, %v, endpoints %v", waits, err, h.Endpoints())
	}
	if _, err := c.RemoveUnneededPins(t.Context(), block, nil); err != nil {
		t.Fatal(err)
	}
	if waits, err := c.CleanUpEndpoint(t.Context(), "default", "web-1"); err != nil || waits || len(h.Endpoints()) != 0 {
		t.Errorf("after the pin: waits %t, %v, endpoints %v", waits, err, h.Endpoints())
	}
}
