package dns

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// The test counts a controller's start and a change of readiness, among Services that ask for nothing. The
// objects are those that the reconciler holds in memory.
func TestLookupsCostTheSameInALargeNamespace(t *testing.T) {
	s := newSite(t)
	s.createDatabase()
	s.createService("db-lan", net1OfDB, headless)
	sizes := []int{1, apitest.Few}
	if os.Getenv("LONG") != "" {
		sizes = []int{apitest.Few, apitest.Many}
	}
	_, stop := s.startController(nil)
	s.awaitEndpoints("db-lan", db0)
	stop()
	var costs []apitest.Cost
	created := 0
	for _, size := range sizes {
		var group errgroup.Group
		group.SetLimit(32)
		for ; created < size; created++ {
			name := fmt.Sprint("crowd-", created)
			service := decode[corev1.Service](t, fmt.Sprintf("{metadata: {name: %s}, spec: {%s}}", name, selectsPods))
			slice := sourceSliceOf(t, name, sourceEndpoint(name, name, true))
			group.Go(func() error {
				_, err := s.Kube().Services(s.namespace).Create(t.Context(), service, metav1.CreateOptions{})
				if err == nil {
					_, err = s.Kube().EndpointSlices(s.namespace).Create(t.Context(), slice, metav1.CreateOptions{})
				}
				return err
			})
		}
		s.must(group.Wait())
		costs = append(costs, s.measureCost())
	}
	if sizes[1] == apitest.Many {
		apitest.LogCost(t, "the slices of one annotated Service", costs[0], costs[1])
	}
	// The requests are two reads of Services, one list and one watch. The objects are one Service and three slices.
	if want := (apitest.Cost{Requests: 4, Objects: 4}); costs[0] != want || costs[1] != want {
		t.Errorf("among %v Services the costs are %v, want %v", sizes, costs, want)
	}
}

// measureCost counts the reads in the site's namespace, and its objects in the reconciler's memory.
func (s *site) measureCost() (cost apitest.Cost) {
	var reads atomic.Int64
	r, stop := s.startController(func(r *http.Request) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/namespaces/"+s.namespace+"/") {
			reads.Add(1)
		}
	})
	s.putSourceSlice("db", sourceEndpoint("db-0", "a", false))
	s.awaitEndpoints("db-lan", "db-0=10.6.0.10! db-0=fd00::10!")
	changed := time.Now()
	s.putSourceSlice("db", sourceEndpoint("db-0", "a", true))
	s.awaitEndpoints("db-lan", db0)
	s.Logf("both slices followed the source within %s", time.Since(changed).Round(time.Millisecond))
	defer stop()
	r.mu.Lock()
	defer r.mu.Unlock()
	cost.Requests = reads.Load()
	cost.Objects = int64(len(r.namespaces[s.namespace].services) + len(r.namespaces[s.namespace].sources["db"].slices.All()))
	for _, slice := range r.ownSlices.All() {
		if slice.Namespace == s.namespace {
			cost.Objects++
		}
	}
	return cost
}
