package metrics

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

// PoolAddressCounts counts a pool's addresses by state. Each address has one state, so the four counts add up
// to the size of the pool.
type PoolAddressCounts struct {
	// Assigned counts the addresses that pods have, or that are pinned for a future pod, as for a
	// StatefulSet.
	Assigned int64
	// Held are addresses that no pod has, but that a node leases or an external host uses. A node yields its
	// held addresses when other nodes need them.
	Held int64
	// Free are addresses that any node can lease.
	Free int64
	// Reserved are addresses that a SpiderReservedIP keeps from pods.
	Reserved int64
}

// Cluster is the [prometheus.Collector] for the leader's metrics. Only the leader exports pool metrics, so a
// sum over all instances is correct. A scrape reads stored counts, so its cost depends only on the number of
// pools and subnets.
type Cluster struct {
	// leasedAsAssigned makes all leased addresses count as assigned. It is set if only the pods of
	// StatefulSets have a SpiderEndpoint, because then no API object shows which leased addresses a pod has.
	leasedAsAssigned                   bool
	elected, pools, automatic          *prometheus.Desc
	fencedAddresses, unwantedAddresses prometheus.Counter

	mu             sync.Mutex
	isLeader       bool
	usageByPool    map[string]PoolAddressCounts
	automaticPools map[string]bool
	subnets        subnetMetrics
}

// leaseChangesOpts returns the options of holdfast_lease_changes_total for one kind of change.
func leaseChangesOpts(change string) prometheus.CounterOpts {
	return prometheus.CounterOpts{
		Name:        "holdfast_lease_changes_total",
		Help:        "Addresses whose lease has begun or ended, by change: claim, takeover (from another node), yield, fence (the node is gone).",
		ConstLabels: prometheus.Labels{"change": change},
	}
}

// releasedAddressesOpts returns the options of holdfast_released_addresses_total for one reason.
func releasedAddressesOpts(reason string) prometheus.CounterOpts {
	return prometheus.CounterOpts{
		Name:        "holdfast_released_addresses_total",
		Help:        "Addresses that were released, by reason: del (the runtime's DEL), gc (the runtime's GC), no_del (the pod is gone, and no DEL came), unwanted (kept for a pod that its StatefulSet or other owner no longer wants).",
		ConstLabels: prometheus.Labels{"reason": reason},
	}
}

// NewCluster returns the metrics of a controller that is not the leader yet. If leasedAsAssigned is set, held
// addresses are reported as assigned.
func NewCluster(leasedAsAssigned bool) *Cluster {
	return &Cluster{
		leasedAsAssigned: leasedAsAssigned,
		elected: prometheus.NewDesc("holdfast_elected",
			"1 for the elected controller, 0 for the others.", nil, nil),
		pools: prometheus.NewDesc("holdfast_pool_addresses",
			"Addresses of a pool by state: assigned, held (by nodes, for their next pods), free, reserved. The controller has them.",
			[]string{"pool", "state"}, nil),
		automatic: prometheus.NewDesc("holdfast_pool_automatic",
			"1 for a pool that belongs to one application, and is full by design. The controller has them.", []string{"pool"}, nil),
		fencedAddresses:   prometheus.NewCounter(leaseChangesOpts("fence")),
		unwantedAddresses: prometheus.NewCounter(releasedAddressesOpts("unwanted")),
		usageByPool:       map[string]PoolAddressCounts{},
		automaticPools:    map[string]bool{},
		subnets:           newSubnetMetrics(),
	}
}

// StartLeading records that this controller has become the leader.
func (m *Cluster) StartLeading() { m.resetForLeadershipChange(true) }

// StopLeading records that this controller is no longer the leader, and drops the metrics of all pools and subnets.
func (m *Cluster) StopLeading() { m.resetForLeadershipChange(false) }

func (m *Cluster) resetForLeadershipChange(elected bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isLeader = elected
	clear(m.usageByPool)
	clear(m.automaticPools)
	m.subnets.reset()
}

// CountAddressesOfLostNodes counts addresses whose lease ended because their node is gone.
func (m *Cluster) CountAddressesOfLostNodes(n int) { m.fencedAddresses.Add(float64(n)) }

// CountReleasedPins counts released addresses that had been kept for a pod which its StatefulSet or other owner no
// longer needs.
func (m *Cluster) CountReleasedPins(n int) { m.unwantedAddresses.Add(float64(n)) }

// SetPoolCounts stores the address counts of a pool. It does nothing unless this controller is the leader.
func (m *Cluster) SetPoolCounts(pool string, p PoolAddressCounts) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isLeader {
		m.usageByPool[pool] = p
	}
}

// SetPoolAutomatic stores whether a pool belongs to one application. It does nothing unless this controller is the
// leader.
func (m *Cluster) SetPoolAutomatic(pool string, isAutomatic bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isLeader {
		m.automaticPools[pool] = isAutomatic
	}
}

// ForgetPool drops the metrics of a pool that no longer exists, or that is invalid.
func (m *Cluster) ForgetPool(pool string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.usageByPool, pool)
	delete(m.automaticPools, pool)
}

// Describe implements [prometheus.Collector].
func (m *Cluster) Describe(to chan<- *prometheus.Desc) {
	to <- m.elected
	to <- m.pools
	to <- m.automatic
	m.subnets.describe(to)
	m.fencedAddresses.Describe(to)
	m.unwantedAddresses.Describe(to)
}

// Collect implements [prometheus.Collector].
func (m *Cluster) Collect(to chan<- prometheus.Metric) {
	m.mu.Lock()
	defer m.mu.Unlock()
	elected := 0.0
	if m.isLeader {
		elected = 1
	}
	to <- prometheus.MustNewConstMetric(m.elected, prometheus.GaugeValue, elected)
	m.fencedAddresses.Collect(to)
	m.unwantedAddresses.Collect(to)
	m.subnets.collect(to)
	for name, p := range m.usageByPool {
		if m.automaticPools[name] {
			to <- prometheus.MustNewConstMetric(m.automatic, prometheus.GaugeValue, 1, name)
		}
		if m.leasedAsAssigned {
			p.Assigned, p.Held = p.Assigned+p.Held, 0
		}
		for state, n := range map[string]int64{"assigned": p.Assigned, "held": p.Held, "free": p.Free, "reserved": p.Reserved} {
			to <- prometheus.MustNewConstMetric(m.pools, prometheus.GaugeValue, float64(n), name, state)
		}
	}
}
