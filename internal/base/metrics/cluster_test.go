package metrics

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

func shows(t *testing.T, m *Cluster, want string) {
	t.Helper()
	registry, w := prometheus.NewRegistry(), httptest.NewRecorder()
	registry.MustRegister(m)
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if diff := cmp.Diff(want, w.Body.String()); diff != "" {
		t.Errorf("a scrape (-want +got):\n%s", diff)
	}
}

const (
	fenced = `# HELP holdfast_lease_changes_total Addresses whose lease has begun or ended, by change: claim, takeover (from another node), yield, fence (the node is gone).
# TYPE holdfast_lease_changes_total counter
holdfast_lease_changes_total{change="fence"} 0
`
	unwanted = `# HELP holdfast_released_addresses_total Addresses that were released, by reason: del (the runtime's DEL), gc (the runtime's GC), no_del (the pod is gone, and no DEL came), unwanted (kept for a pod that its StatefulSet or other owner no longer wants).
# TYPE holdfast_released_addresses_total counter
holdfast_released_addresses_total{reason="unwanted"} 0
`
	electedHelp = `# HELP holdfast_elected 1 for the elected controller, 0 for the others.
# TYPE holdfast_elected gauge
`
	poolHelp = `# HELP holdfast_pool_addresses Addresses of a pool by state: assigned, held (by nodes, for their next pods), free, reserved. The controller has them.
# TYPE holdfast_pool_addresses gauge
`
)

func TestOnlyTheElectedAgentShowsPoolsAndOnlyThoseThatExist(t *testing.T) {
	m := NewCluster(false)
	m.SetPoolCounts("late", PoolAddressCounts{Assigned: 1}) // by a controller that has not ended yet
	shows(t, m, electedHelp+"holdfast_elected 0\n"+fenced+unwanted)
	m.StartLeading()
	m.SetPoolCounts("a", PoolAddressCounts{Assigned: 1, Held: 2, Free: 3, Reserved: 4})
	m.SetPoolCounts("b", PoolAddressCounts{Free: 1})
	m.ForgetPool("b")
	shows(t, m, electedHelp+"holdfast_elected 1\n"+fenced+poolHelp+`holdfast_pool_addresses{pool="a",state="assigned"} 1
holdfast_pool_addresses{pool="a",state="free"} 3
holdfast_pool_addresses{pool="a",state="held"} 2
holdfast_pool_addresses{pool="a",state="reserved"} 4
`+unwanted)
	m.StopLeading()
	shows(t, m, electedHelp+"holdfast_elected 0\n"+fenced+unwanted)
}

func TestLeasedStandsInForAssignedWhereEndpointsAreFew(t *testing.T) {
	m := NewCluster(true)
	m.StartLeading()
	m.SetPoolCounts("a", PoolAddressCounts{Assigned: 1, Held: 2, Free: 3})
	shows(t, m, electedHelp+"holdfast_elected 1\n"+fenced+poolHelp+`holdfast_pool_addresses{pool="a",state="assigned"} 3
holdfast_pool_addresses{pool="a",state="free"} 3
holdfast_pool_addresses{pool="a",state="held"} 0
holdfast_pool_addresses{pool="a",state="reserved"} 0
`+unwanted)
}
