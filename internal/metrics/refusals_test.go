package metrics

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPodCountsAsRefusedUntilItIsServedOrStopsAsking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, full := newRefusals(), Refusal{Reason: RefusedExhausted, Pools: []string{"lan"}}
		counts := func(when string, want int) {
			t.Helper()
			if got := len(r.podsBySeries()[refusalSeries{"lan", RefusedExhausted}]); got != want {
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
