package metrics

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

// Pool is the use of a pool's addresses. Each address has one state, so the sum of the four is the
// size of the pool.
type Pool struct {
	// Assigned are addresses that pods have, or that are kept for an identity.
	Assigned int64
	// Held are addresses that no pod has, and that nodes lease or that are in use outside of the
	// cluster. Nodes yield them when others need them.
	Held int64
	// Free are addresses that any node can lease.
	Free int64
	// Reserved are addresses that a SpiderReservedIP keeps from pods.
	Reserved int64
}

// Cluster has the metrics of the elected controller, a [prometheus.Collector]. No other program exports
// them, so a sum over all of them is right. A scrape costs as much as there are pools, and counts nothing.
type Cluster struct {
	// leasedAsAssigned is set if only the pods of StatefulSets have a SpiderEndpoint. Then nothing
	// in the cluster tells which leased addresses are assigned.
	leasedAsAssigned bool
	elected, pools   *prometheus.Desc
	fenced, unwanted prometheus.Counter

	mu      sync.Mutex
	begun   bool
	byPools map[string]Pool
}

// leaseChanges describes the counter for one kind of change.
func leaseChanges(change string) prometheus.CounterOpts {
	return prometheus.CounterOpts{
		Name:        "holdfast_lease_changes_total",
		Help:        "Addresses whose lease has begun or ended, by change: claim, takeover (from another node), yield, fence (the node is gone).",
		ConstLabels: prometheus.Labels{"change": change},
	}
}

// released describes the counter for one reason.
func released(reason string) prometheus.CounterOpts {
	return prometheus.CounterOpts{
		Name:        "holdfast_released_addresses_total",
		Help:        "Addresses that were released, by reason: del (the runtime's DEL), gc (the runtime's GC), no_del (the pod is gone, and no DEL came), unwanted (kept for a pod that its StatefulSet or other owner no longer wants).",
		ConstLabels: prometheus.Labels{"reason": reason},
	}
}

// NewCluster returns the metrics of a controller that is not elected yet. leasedAsAssigned counts held
// addresses as assigned.
func NewCluster(leasedAsAssigned bool) *Cluster {
	return &Cluster{
		leasedAsAssigned: leasedAsAssigned,
		elected: prometheus.NewDesc("holdfast_elected",
			"1 for the elected controller, 0 for the others.", nil, nil),
		pools: prometheus.NewDesc("holdfast_pool_addresses",
			"Addresses of a pool by state: assigned, held (by nodes, for their next pods), free, reserved. The controller has them.",
			[]string{"pool", "state"}, nil),
		fenced:   prometheus.NewCounter(leaseChanges("fence")),
		unwanted: prometheus.NewCounter(released("unwanted")),
		byPools:  map[string]Pool{},
	}
}

// Begin is called when the controller is elected.
func (m *Cluster) Begin() { m.reset(true) }

// End is called when the agent is no longer elected. It forgets all pools.
func (m *Cluster) End() { m.reset(false) }

func (m *Cluster) reset(elected bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.begun = elected
	clear(m.byPools)
}

// Fenced counts addresses whose lease ended because their node is gone.
func (m *Cluster) Fenced(n int) { m.fenced.Add(float64(n)) }

// Unwanted counts addresses that were kept for pods which their owners no longer want.
func (m *Cluster) Unwanted(n int) { m.unwanted.Add(float64(n)) }

// Set sets the use of a pool.
func (m *Cluster) Set(pool string, p Pool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.begun {
		m.byPools[pool] = p
	}
}

// Forget drops a pool that no longer exists, or that is invalid.
func (m *Cluster) Forget(pool string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.byPools, pool)
}

// Describe sends the descriptions of all metrics.
func (m *Cluster) Describe(to chan<- *prometheus.Desc) {
	to <- m.elected
	to <- m.pools
	m.fenced.Describe(to)
	m.unwanted.Describe(to)
}

// Collect sends the metrics.
func (m *Cluster) Collect(to chan<- prometheus.Metric) {
	m.mu.Lock()
	defer m.mu.Unlock()
	elected := 0.0
	if m.begun {
		elected = 1
	}
	to <- prometheus.MustNewConstMetric(m.elected, prometheus.GaugeValue, elected)
	m.fenced.Collect(to)
	m.unwanted.Collect(to)
	for name, p := range m.byPools {
		if m.leasedAsAssigned {
			p.Assigned, p.Held = p.Assigned+p.Held, 0
		}
		for state, n := range map[string]int64{"assigned": p.Assigned, "held": p.Held, "free": p.Free, "reserved": p.Reserved} {
			to <- prometheus.MustNewConstMetric(m.pools, prometheus.GaugeValue, float64(n), name, state)
		}
	}
}
