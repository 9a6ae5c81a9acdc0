package metrics

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func TestPodCountsAsRefusedUntilItIsServedOrStopsAsking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, full := newRefusals(), Refusal{Reason: RefusedExhausted, Pools: []string{"lan"}}
		counts := func(when string, want int) {
			t.Helper()
			bySeries, _ := r.pods()
			if got := len(bySeries[refusalSeries{"lan", RefusedExhausted, ""}]); got != want {
				t.Errorf("%s, %d pods count, want %d", when, got, want)
			}
		}
		for _, q := range []PodRequest{{Pod: "a", Interface: "eth0"}, {Pod: "a", Interface: "net1"}, {Pod: "b"}, {Pod: "deleted"}} {
			r.Refuse(q, full)
		}
		counts("at first", 3)
		r.Grant(PodRequest{Pod: "a", Interface: "eth0"})
		r.Grant(PodRequest{Pod: "b"})
		counts("after one pod and half of another were served", 2)
		time.Sleep(refusalLifetime)
		r.Refuse(PodRequest{Pod: "a", Interface: "net1"}, full)
		time.Sleep(time.Second)
		counts("after only one pod has asked again", 1)
	})
}

func TestFirstNamespacesKeepTheirSeriesAndTheRestShareOne(t *testing.T) {
	r, misspelt := newRefusals(), Refusal{Reason: RefusedRequest}
	podOf := func(i int) PodRequest { return PodRequest{Namespace: fmt.Sprint("team-", i), Pod: "web"} }
	for i := range maxNamespaces + 50 {
		r.Refuse(podOf(i), misspelt)
		r.pods()
	}
	bySeries, _ := r.pods()
	for i := range maxNamespaces {
		if len(bySeries[refusalSeries{"", RefusedRequest, podOf(i).Namespace}]) != 1 {
			t.Errorf("%s has lost its series", podOf(i).Namespace)
		}
	}
	others := refusalSeries{"", RefusedRequest, otherNamespaces}
	if len(bySeries) != maxNamespaces+1 || len(bySeries[others]) != 50 {
		t.Errorf("there are %d series, and %d pods of other namespaces", len(bySeries), len(bySeries[others]))
	}
	r.Grant(podOf(0))
	if bySeries, _ = r.pods(); len(bySeries[others]) != 49 {
		t.Errorf("after one namespace was served, %d pods share a series, want 49", len(bySeries[others]))
	}
}

func TestPodOfTwoPoolsAndSandboxOfTwoRequestsCountOnce(t *testing.T) {
	registry := prometheus.NewRegistry()
	m := NewNode(registry)
	for _, sandbox := range []string{"first", "first", "second"} {
		m.Refusals.Refuse(PodRequest{Pod: "web"}, Refusal{Sandbox: sandbox, Reason: RefusedExhausted, Pools: []string{"a", "b"}})
	}
	for name, want := range map[string]float64{"holdfast_waiting_pods": 1, "holdfast_refused_sandboxes_total": 2} {
		if got := valueOf(t, registry, name); got != want {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
}

func TestOnlyAnAddThatSucceedsCountsAsAssignment(t *testing.T) {
	registry := prometheus.NewRegistry()
	m := NewNode(registry)
	m.ObserveCNIRequest("/v1/add", nil, time.Second)
	m.ObserveCNIRequest("/v1/add", errors.New("refused"), 20*time.Second)
	m.ObserveCNIRequest("/v1/del", nil, 5*time.Second)
	if got := valueOf(t, registry, "holdfast_assignment_duration_seconds"); got != 1 {
		t.Errorf("assignments took %v s, want 1", got)
	}
}

// valueOf returns the value of a gauge or a counter without labels, or the sum of such a histogram.
func valueOf(t *testing.T, registry *prometheus.Registry, name string) float64 {
	t.Helper()
	families, err := registry.Gather()
	for _, family := range families {
		if m := family.GetMetric()[0]; family.GetName() == name {
			return m.GetGauge().GetValue() + m.GetCounter().GetValue() + m.GetHistogram().GetSampleSum()
		}
	}
	t.Fatalf("there is no %s: %v", name, err)
	return 0
}
