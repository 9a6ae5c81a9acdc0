package agent

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// TestAddWaitsForAnAddressThatAnotherNodeGivesBack has one address and two
// agents on a real API server. The clock is the test's, so that nothing but the
// test lets an address cool down.
func TestAddWaitsForAnAddressThatAnotherNodeGivesBack(t *testing.T) {
	s, clock := startServer(t), newTestTime()
	gives, waits := s.readyAgentAt(t, "gives", clock), s.readyAgentAt(t, "waits", clock)
	s.pool(t, gives, "last", v2beta1.IPPoolSpec{Subnet: "10.41.0.0/16", IPs: v2beta1.Ranges{"10.41.0.1"}})
	eventually(t, func() bool { _, ok := waits.pools.Get("last"); return ok }, "the other agent sees the pool")
	use := map[string]string{selection.PoolAnnotation: `{"ipv4":["last"]}`}
	before, next := s.podWith(t, "gives", "releases", use), s.podWith(t, "waits", "waits", use)
	if _, err := attempt(t.Context(), gives, before, "before", "eth0"); err != nil {
		t.Fatal(err)
	}
	type answer struct {
		result *cni.AddResult
		err    error
	}
	answered := make(chan answer, 1)
	go func() {
		got, err := attempt(t.Context(), waits, next, "next", "eth0")
		answered <- answer{got["eth0"], err}
	}()
	eventually(t, func() bool { return waits.demand.countWaitingPods("last") == 1 }, "the ADD waits")
	sendDELs(t, gives, before, "before", "eth0")
	clock.pass(sandboxRetryCoolDown) // the pod was not up yet, as its status says
	if err := gives.leaseLoop.reconcile(t.Context()); err != nil {
		t.Fatal(err)
	}
	var got answer
	looked := time.Now()
	eventually(t, func() bool {
		clock.pass(time.Since(looked))
		looked = time.Now()
		select {
		case got = <-answered:
			return true
		default:
			return false
		}
	}, "the ADD is answered")
	if got.err != nil || got.result.Addresses[0].Prefix.String() != "10.41.0.1/16" {
		t.Errorf("got %+v, %v", got.result, got.err)
	}
	if n := waits.demand.countWaitingPods("last"); n != 0 {
		t.Errorf("%d pods wait after it", n)
	}
}

// Else an address is kept for the pod that it does not need, for as long as a pod
// is expected: with as many addresses as pods, another pod's ADD fails.
func TestPodThatTheWatchTellsOfLateIsNotExpected(t *testing.T) {
	s := startServer(t)
	a := s.readyAgentAt(t, "late", newTestTime())
	pod := s.pod(t, "early", "late")
	eventually(t, func() bool { _, ok := a.pods.Cached(pod.Namespace, pod.Name); return ok }, "the agent sees the pod")
	p := detailed(t, "10.44.0.1-10.44.0.9")
	r := leasetest.Ask{
		Owner:     lessee.Owner{PodUID: string(pod.UID), Interface: "eth0"},
		Container: "sandbox", Namespace: pod.Namespace, Pod: pod.Name,
		Families: [][]lessee.Pool{{p}},
	}
	wanted := func(when string, want int) {
		t.Helper()
		if n := a.demand.countWaitingPods(p.Name); n != want {
			t.Errorf("%s: %d addresses are kept for the pod, want %d", when, n, want)
		}
	}
	a.leaseAheadOfCNIAdd(pod, r.Owner, r.Families)
	wanted("before its ADD", 1)
	w := addressWait{agent: a}
	w.beginAttempt(&agentapi.Decision{Request: r.Request, Plan: r.Plan})
	a.leaseAheadOfCNIAdd(pod, r.Owner, r.Families)
	wanted("during its ADD", 1)
	if _, err := r.Of(t.Context(), a.lessee); err != nil {
		t.Fatal(err)
	}
	w.end()
	wanted("when its ADD is answered", 0)
	a.leaseAheadOfCNIAdd(pod, r.Owner, r.Families)
	wanted("behind its ADD", 0)
}

func TestAddWithoutAContainerIsRefused(t *testing.T) {
	if _, err := new(Agent).handleCNIAdd(t.Context(), &cni.AddRequest{Interface: "eth0"}); err == nil || !strings.Contains(err.Error(), "names no container") {
		t.Errorf("the ADD ends with %v", err)
	}
}
