package endpoints

import (
	"encoding/json"
	"errors"
	"net/netip"
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func TestEndpointWaitsForTheWatchToShowThePod(t *testing.T) {
	disk := leasetest.NewDisk(nil).Open()
	err := disk.Write([]lessee.Entry{{
		Addr: netip.MustParseAddr("10.6.0.1"), State: lessee.Assigned, Namespace: "default", Pod: "web-0",
		Owner: lessee.Owner{PodUID: "new", Interface: "eth0"}, Detail: json.RawMessage(`{}`),
	}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	l, err := lessee.New(lessee.Config{Disk: disk, Now: time.Now})
	if err != nil {
		t.Fatal(err)
	}
	pods := watch.New[*corev1.Pod, *corev1.PodList](nil, &corev1.Pod{}, watch.Options[*corev1.Pod]{})
	w := New(Config{Lessee: l, Pods: pods, View: NewCachingClient(nil)})
	if err := w.Write(t.Context(), "default/web-0"); !errors.Is(err, errPodNotInInformerYet) {
		t.Errorf("the watch shows no pod: %v", err)
	}
	if err := pods.GetStore().Add(&corev1.Pod{Namespace: "default", Name: "web-0", UID: "old"}); err != nil {
		t.Fatal(err)
	}
	if err := w.Write(t.Context(), "default/web-0"); !errors.Is(err, errPodNotInInformerYet) {
		t.Errorf("the watch shows an earlier pod of the name: %v", err)
	}
}

// What the API server has to do for a pod's endpoint, the next pod's ADD would wait
// for.
func TestEndpointsWaitForABurstOfPodsToEnd(t *testing.T) {
	began := time.Now()
	var b podBurst
	at := func(after time.Duration, want time.Duration) {
		t.Helper()
		if got := b.remainingWriteDelay(began.Add(after), "0", expectsNoAdd); got != want && (got > 0 || want > 0) {
			t.Errorf("%s after the first pod, endpoints wait for %s, want %s", after, got, want)
		}
	}
	at(0, 0)
	startPods(&b, began, maxPromptPods+1)
	at(0, podBurstEndGap)
	at(podBurstEndGap, 0)
	last := podBurstEndGap / 2
	b.recordPod(began.Add(last), "later")
	at(podBurstEndGap, last)
	at(last+podBurstEndGap, 0)
	for ; last < 2*maxWriteDelayDuringBurst; last += podBurstEndGap / 2 {
		b.recordPod(began.Add(last), last.String())
		at(last, min(podBurstEndGap, maxWriteDelayDuringBurst-last))
	}
	last += podBurstEndGap
	startPods(&b, began.Add(last), maxPromptPods+1) // Another burst begins.
	at(last, podBurstEndGap)
}

func expectsNoAdd(string) bool { return false }

// startPods records the starts of pods whose queue keys are the numbers below count.
func startPods(b *podBurst, now time.Time, count int) {
	for i := range count {
		b.recordPod(now, strconv.Itoa(i))
	}
}

func TestEndpointsOfAFewPodsAreWrittenPromptly(t *testing.T) {
	now := time.Now()
	var b podBurst
	startPods(&b, now.Add(-podBurstEndGap), 100) // An earlier burst has just ended.
	for range 3 {                                // Each pod has three interfaces.
		startPods(&b, now, maxPromptPods)
	}
	for _, key := range []string{"0", strconv.Itoa(maxPromptPods - 1), "a pod that leaves"} {
		if got := b.remainingWriteDelay(now, key, expectsNoAdd); got != promptWriteDelay {
			t.Errorf("the endpoint of %q waits for %s, want %s", key, got, promptWriteDelay)
		}
	}
	if pause := b.pauseAfterWrite(now.Add(promptWriteDelay), maxPromptPods-1); pause > 0 {
		t.Errorf("the second endpoint waits for %s after the first", pause)
	}
}

func TestPodWithTwoInterfacesCostsOneWrite(t *testing.T) {
	for answered, want := range map[string]time.Duration{"eth0": podBurstEndGap, "net1": promptWriteDelay} {
		w, _ := writerWithPod(t, lessee.Entry{Phase: lessee.PhaseAnswered, State: lessee.Assigned, Container: "c", Owner: lessee.Owner{Interface: answered}})
		now := time.Now()
		w.burst.recordPod(now, "default/web")
		if got := w.burst.remainingWriteDelay(now, "default/web", w.expectsFurtherAdd); got != want {
			t.Errorf("after the ADD of %s the endpoint waits for %s, want %s", answered, got, want)
		}
	}
}

func TestEndpointOfALeavingPodWaitsOnlyForABurst(t *testing.T) {
	for others, want := range map[int]time.Duration{maxPromptPods - 1: promptWriteDelay, maxPromptPods: podBurstEndGap} {
		w, pod := writerWithPod(t, lessee.Entry{State: lessee.Cooling, Since: time.Now(), Owner: lessee.Owner{Interface: "eth0"}})
		now := metav1.Now()
		pod.DeletionTimestamp, w.Now, w.Queue = &now, func() time.Time { return now.Time }, NewQueue(t.Context())
		t.Cleanup(w.Queue.ShutDown)
		startPods(&w.burst, now.Time, others)
		w.EnqueueForReleasedAddresses(w.Lessee.Entries())
		if got := w.burst.remainingWriteDelay(now.Time, "default/web", w.expectsFurtherAdd); got != want || w.Queue.Len() != 1 {
			t.Errorf("after %d other pods, %d endpoints wait for %s, want one for %s", others, w.Queue.Len(), got, want)
		}
	}
}

// writerWithPod returns a Writer whose node has the pod default/web with two interfaces. The journal has the
// entry, completed with the pod's name and the address 10.6.0.1.
func writerWithPod(t *testing.T, e lessee.Entry) (*Writer, *corev1.Pod) {
	t.Helper()
	e.Addr, e.Namespace, e.Pod, e.Owner.PodUID, e.Detail = netip.MustParseAddr("10.6.0.1"), "default", "web", "u", json.RawMessage(`{}`)
	disk := leasetest.NewDisk(nil).Open()
	pods := watch.New[*corev1.Pod, *corev1.PodList](nil, &corev1.Pod{}, watch.Options[*corev1.Pod]{})
	pod := &corev1.Pod{
		Namespace: "default", Name: "web", UID: "u", Annotations: map[string]string{"k8s.v1.cni.cncf.io/networks": "lan"}}
	if err := errors.Join(disk.Write([]lessee.Entry{e}, nil), pods.GetStore().Add(pod)); err != nil {
		t.Fatal(err)
	}
	l, err := lessee.New(lessee.Config{Disk: disk, Now: time.Now})
	if err != nil {
		t.Fatal(err)
	}
	return New(Config{Lessee: l, Pods: pods, View: NewCachingClient(nil)}), pod
}

func TestRemovalOfALostAddressWaitsForNoBurstOfPodStarts(t *testing.T) {
	for state, want := range map[lessee.State]bool{lessee.Assigned: false, lessee.Cooling: true} {
		w, _ := writerWithPod(t, lessee.Entry{State: state, Container: "c", Since: time.Now(), Owner: lessee.Owner{Interface: "net1"}})
		addr := netip.MustParseAddr("10.6.0.1")
		w.Lessee.Trust(time.Now().Add(time.Hour))
		if err := w.Lessee.Start(lessee.Leases{}, false, nil, 0); err != nil {
			t.Fatal(err)
		}
		w.IsSurveyed = func(netip.Addr) bool { return true }
		w.View.store(lease.Endpoint{Namespace: "default", Pod: "web", PodUID: "u", Addresses: []lease.EndpointAddress{{Interface: "net1", Addr: addr}}})
		if got := w.isRemovalDue("default/web"); got != want {
			t.Errorf("%s: the removal is due: %t", state, got)
		}
	}
}

// All of them at once would hold up the pods that still start.
func TestEndpointsOfALongBurstKeepPaceWithItsPods(t *testing.T) {
	const rate, minutes = 10, 2
	var b podBurst
	began := time.Now()
	var started []time.Time
	var cooledDown time.Time
	written, recently := 0, 0
	for tick := range minutes * 60 * 100 {
		now := began.Add(time.Duration(tick) * 10 * time.Millisecond)
		if tick%100 == 0 {
			recently = 0
		}
		if tick%(100/rate) == 0 {
			b.recordPod(now, strconv.Itoa(tick))
			started = append(started, now)
		}
		if written == len(started) || b.remainingWriteDelay(now, "", expectsNoAdd) > 0 || now.Before(cooledDown) {
			continue
		}
		if late := now.Sub(started[written]); late > maxWriteDelayDuringBurst*3/2 {
			t.Fatalf("the endpoint of pod %d is written %s after its start", written, late)
		}
		written++
		cooledDown = now.Add(b.pauseAfterWrite(now, len(started)-written))
		if recently++; recently > rate*3/2 {
			t.Fatalf("%s after the first pod, %d endpoints are written in a second in which %d pods start", now.Sub(began), recently, rate)
		}
	}
	if pause := b.pauseAfterWrite(b.last.Add(podBurstEndGap), 100); pause > 0 {
		t.Errorf("after the burst, endpoints wait for %s", pause)
	}
}

// A list may be of what a cache has, and miss what this agent has written since.
func TestOldListOfEndpointsTakesNothingBack(t *testing.T) {
	v := NewCachingClient(nil)
	at := func(pod, version string) lease.Endpoint {
		return lease.Endpoint{Namespace: "default", Pod: pod, Version: version}
	}
	for pod, version := range map[string]string{"changed": "101", "made": "100", "deleted-by-hand": "8"} {
		v.store(at(pod, version))
	}
	if v.listed {
		t.Error("without a list, what is not known is taken for not there")
	}
	for e := range v.cached {
		v.recordWriteResult(&lease.Endpoint{Namespace: e.Namespace, Pod: e.Name, Version: "8"}, errors.New("no answer"))
	}
	v.replaceCacheFromList([]lease.Endpoint{at("changed", "9"), at("of-an-earlier-agent", "7")}, "99")
	got := map[string]string{}
	for name, e := range v.cached {
		got[name.Name] = e.Version
	}
	if diff := cmp.Diff(map[string]string{"changed": "101", "made": "100", "of-an-earlier-agent": "7"}, got); diff != "" || !v.listed {
		t.Errorf("complete: %t, known (-want +got):\n%s", v.listed, diff)
	}
	if !v.entry(types.NamespacedName{Namespace: "default", Name: "changed"}).hasUnansweredUpdate ||
		v.entry(types.NamespacedName{Namespace: "default", Name: "deleted-by-hand"}).hasUnansweredUpdate {
		t.Error("a list settles the updates without an answer of those that are gone, and no others")
	}
}

// Updates of one object may be answered in any order.
func TestUpdateWithoutAnswerIsSettledByNoneThatWasJudgedBefore(t *testing.T) {
	v := NewCachingClient(nil)
	at := func(version string) *lease.Endpoint {
		return &lease.Endpoint{Namespace: "default", Pod: "web-0", Version: version}
	}
	v.recordWriteResult(at("10"), errors.New("no answer"))
	for _, test := range []struct {
		version string
		err     error
		settles bool
	}{
		{"9", lease.ErrConflict, false},
		{"", lease.ErrConflict, false},
		{"10", lease.ErrRefused, false},
		{"10", lease.ErrConflict, true},
		{"11", nil, true},
	} {
		v.writesInDoubt[nameOf(at(""))] = "10"
		v.recordWriteResult(at(test.version), test.err)
		if got := !v.entry(nameOf(at(""))).hasUnansweredUpdate; got != test.settles {
			t.Errorf("one judged on version %q that ended with %v settles one judged on 10: %t", test.version, test.err, got)
		}
	}
	v.store(*at("12"))
	v.store(*at("11"))
	if e := v.entry(nameOf(at(""))).stored; e.Version != "12" {
		t.Errorf("version %s is taken for the last one", e.Version)
	}
}

// A status goes on to name the addresses of the pod's last sandbox.
func TestStatusTellsAddressesThatAnEarlierNodeLeased(t *testing.T) {
	for name, test := range map[string]struct {
		lessee lease.Node
		sticky bool
		want   bool
	}{
		"an earlier Node of the name":            {lease.Node{Name: "a", UID: "earlier"}, false, true},
		"this Node, and maybe another pod's now": {lease.Node{Name: "a", UID: "a"}, false, false},
		"this Node, pinned":                      {lease.Node{Name: "a", UID: "a"}, true, true},
		"a Node of another name":                 {lease.Node{Name: "b", UID: "b"}, true, false},
	} {
		e := lessee.Entry{Addr: netip.MustParseAddr("10.0.0.1"), Namespace: "default", Pod: "web-0", Sticky: test.sticky, Owner: lessee.Owner{PodUID: "u", Interface: "eth0"}}
		b, err := lease.NewBlock(lease.BlockOf(e.Addr))
		if err != nil {
			t.Fatal(err)
		}
		b.Claim(test.lessee, 0b10)
		if test.sticky {
			if err := b.Pin(test.lessee.UID, e.Addr, e.Identity()); err != nil {
				t.Fatal(err)
			}
		}
		if got := wasLeasedByEarlierNode(&e, &b, lease.Node{Name: "a", UID: "a"}); got != test.want {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
}

// A pin that is on its way out may be unmarked yet, and nothing else tells when.
func TestEndpointOfAPinThatIsBeingReleasedIsLookedAtAgain(t *testing.T) {
	node := lease.Node{Name: "a", UID: "a"}
	e := lessee.Entry{Addr: netip.MustParseAddr("10.0.0.1"), Namespace: "default", Pod: "web-0", Sticky: true, Owner: lessee.Owner{Interface: "eth0"}}
	other := e
	other.Pod = "web-1"
	for name, test := range map[string]struct {
		pinned  bool
		mark    bool
		entry   lessee.Entry
		node    lease.Node
		held    bool
		decided bool
	}{
		"pinned":                 {true, false, e, node, true, true},
		"pinned, and marked":     {true, true, e, node, false, false},
		"not pinned":             {false, false, e, node, false, true},
		"pinned to another one":  {true, true, other, node, false, true},
		"leased to another node": {true, true, e, lease.Node{Name: "b", UID: "b"}, false, true},
	} {
		b, err := lease.NewBlock(lease.BlockOf(e.Addr))
		if err != nil {
			t.Fatal(err)
		}
		b.Claim(node, 0b10)
		if test.pinned {
			err = b.Pin(node.UID, e.Addr, e.Identity())
		}
		if test.mark && err == nil {
			err = b.MarkReleasing(e.Addr, e.Identity())
		}
		if err != nil {
			t.Fatal(err)
		}
		f := facts{node: test.node, blocks: map[netip.Prefix]fact[lease.Block]{b.Prefix(): answer(b, nil)}}
		held, err := f.isLeasedAndPinned(&test.entry)
		if held != test.held || errors.Is(err, errPinBeingReleased) == test.decided {
			t.Errorf("%s: held %v, %v", name, held, err)
		}
	}
}
