package agent

import (
	"fmt"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// TestPoolIsSuppliedBeforeAPodWaits has an agent on a real API server whose
// lease loop makes its rounds when the test says so, and whose watches ask for none.
func TestPoolIsSuppliedBeforeAPodWaits(t *testing.T) {
	s := startServer(t)
	a := s.readyAgentAt(t, "supplied", newTestTime())
	const claim = 256 / poolToClaimSizeRatio
	s.pool(t, a, "named", v2beta1.IPPoolSpec{Subnet: "10.42.0.0/16", IPs: v2beta1.Ranges{"10.42.1.0-10.42.1.255"}})
	s.pool(t, a, "default", v2beta1.IPPoolSpec{Subnet: "10.43.0.0/16", IPs: v2beta1.Ranges{"10.43.1.0-10.43.1.255"}, Default: true, NodeName: []string{"supplied"}})
	expect := func(when string, free int, asks bool) {
		t.Helper()
		asked := false
		select {
		case <-a.leaseLoop.wake:
			asked = true
		default:
		}
		if n := len(a.lessee.Free()); n != free || asked != asks {
			t.Fatalf("%s: %d addresses are free, want %d; a round is asked for: %t, want %t", when, n, free, asked, asks)
		}
	}
	round := func() {
		t.Helper()
		if err := a.leaseLoop.reconcile(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	bind := func(name string, annotations map[string]string) *corev1.Pod {
		t.Helper()
		pod := s.podWith(t, "supplied", name, annotations)
		eventually(t, func() bool { _, ok := a.pods.Cached(pod.Namespace, name); return ok }, "the agent sees pod %s", name)
		a.prepareAddressesForPod(t.Context(), pod)
		return pod
	}
	add := func(pod *corev1.Pod) {
		t.Helper()
		if _, err := attempt(t.Context(), a, pod, pod.Name, "eth0"); err != nil {
			t.Fatal(err)
		}
	}

	bind("without-annotation", nil)
	expect("a pod that may never ask for an address", 0, false)
	use := map[string]string{selection.PoolAnnotation: `{"ipv4":["named"]}`}
	first := bind("supplied-first", use)
	expect("a pod is bound that names its pool", 0, true)
	round()
	expect("the round behind it", claim, false)

	add(first)
	for i := range claim/2 - 1 {
		add(s.podWith(t, "supplied", fmt.Sprintf("supplied-%d", i), use))
	}
	expect("half a claim is left", claim/2, false)
	add(s.podWith(t, "supplied", "supplied-last", use))
	expect("less is left", claim/2-1, true)
	round()
	expect("the round behind that", claim/2-1+claim, false)

	var together []*corev1.Pod
	for i := range 3 * claim {
		together = append(together, bind(fmt.Sprintf("together-%d", i), use))
	}
	expect("more pods are bound than there are addresses at hand", claim/2-1+claim, true)
	round()
	stocked := len(a.lessee.Free())
	if stocked < 3*claim+claim/2 {
		t.Fatalf("the round behind them left %d addresses free", stocked)
	}
	for _, pod := range together {
		add(pod)
	}
	expect("each has its address", stocked-3*claim, false)
}

func TestReserveIsLeasedAsSoonAsItsPoolIsSurveyed(t *testing.T) {
	s := startServer(t)
	a := s.readyAgentAt(t, "early", newTestTime())
	if err := a.watchPools(); err != nil {
		t.Fatal(err)
	}
	pool, err := a.Kinds.IPPools().Create(t.Context(), &v2beta1.SpiderIPPool{
		Name: "unsurveyed",
		Spec: v2beta1.IPPoolSpec{Subnet: "10.44.0.0/16", IPs: v2beta1.Ranges{"10.44.1.0-10.44.1.255"}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, func() bool { _, ok := a.pools.Get(pool.Name); return ok }, "the agent sees the pool")
	pod := s.podWith(t, "early", "unsurveyed", map[string]string{selection.PoolAnnotation: `{"ipv4":["unsurveyed"]}`})
	eventually(t, func() bool { _, ok := a.pods.Cached(pod.Namespace, pod.Name); return ok }, "the agent sees the pod")
	a.prepareAddressesForPod(t.Context(), pod)
	<-a.leaseLoop.wake
	if err := a.leaseLoop.reconcile(t.Context()); err != nil || len(a.lessee.Free()) > 0 {
		t.Fatalf("a round before the survey: %d addresses are free, error %v", len(a.lessee.Free()), err)
	}

	s.survey(t, a, pool)
	select {
	case <-a.leaseLoop.wake:
	case <-time.After(10 * time.Second):
		t.Fatal("the survey asks for no round")
	}
	if err := a.leaseLoop.reconcile(t.Context()); err != nil || len(a.lessee.Free()) == 0 {
		t.Fatalf("a round after the survey: %d addresses are free, error %v", len(a.lessee.Free()), err)
	}
}

func TestPodIsExpectedUntilItAsksOrForAWhile(t *testing.T) {
	now := time.Unix(1000, 0)
	d := newAddressDemand(nil, surveyed, func() time.Time { return now })
	families := [][]lessee.Pool{{{Name: "full", LeasedOut: true}, {Name: "four"}}, {{Name: "six"}}}
	counts := func(when string, want int) {
		t.Helper()
		for pool, want := range map[string]int{"full": 0, "four": want, "six": want} {
			if n := d.countWaitingPods(pool); n != want {
				t.Errorf("%s: %d pods are expected to ask for an address of pool %s, want %d", when, n, pool, want)
			}
		}
	}
	d.expectAddFromPod("a", families)
	d.expectAddFromPod("b", families)
	d.expectAddFromPod("b", families)
	counts("two are bound", 2)
	d.cancelExpectedAdd("b")
	counts("one has asked", 1)
	now = now.Add(expectedAddTimeout)
	counts("the other one has not, for long", 0)
}

// surveyed is the survey of pools that were there before.
func surveyed(*v2beta1.SpiderIPPool) bool { return true }
