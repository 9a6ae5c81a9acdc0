package agent

import (
	"fmt"
	"math"
	"runtime"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// make counts runs this test. The watches of the agent allocate too, so the cheapest of several ADDs counts.
func TestAddStaysWithinItsAllocations(t *testing.T) {
	if detectsRaces {
		t.Skip("the race detector adds allocations, and empties sync.Pools at random: make test runs this test without it")
	}
	const maxObjects, maxBytes = 170, 18 << 10
	s := serverAlone(t)
	a := s.readyAgent(t, "allocates")
	s.pool(t, a, "allocations", v2beta1.IPPoolSpec{Subnet: "10.177.0.0/16", IPs: v2beta1.Ranges{"10.177.1.0-10.177.8.255"}, Gateway: "10.177.0.1"})
	for _, ifname := range []string{"eth0", "net1"} {
		objects, bytes := uint64(math.MaxUint64), uint64(math.MaxUint64)
		for i := range 60 {
			pod := s.podWith(t, "allocates", fmt.Sprint("allocates-", ifname, "-", i), map[string]string{selection.PoolAnnotation: `{"ipv4":["allocations"]}`})
			eventually(t, func() bool { _, ok := a.pods.Cached(pod.Namespace, pod.Name); return ok }, "the watch shows the pod")
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, err := attempt(t.Context(), a, pod, pod.Name, ifname)
			runtime.ReadMemStats(&after)
			if err != nil {
				t.Fatal(err)
			}
			if i >= 50 { // a copy of the journal would show
				objects, bytes = min(objects, after.Mallocs-before.Mallocs), min(bytes, after.TotalAlloc-before.TotalAlloc)
			}
		}
		t.Logf("an ADD of %s beside 50 pods or more allocates %d objects with %d bytes", ifname, objects, bytes)
		if objects > maxObjects || bytes > maxBytes {
			t.Errorf("want at most %d objects with %d bytes", maxObjects, maxBytes)
		}
	}
}
