package metrics

import "github.com/prometheus/client_golang/prometheus"

// SubnetCounts counts the addresses of a SpiderSubnet by state, and its pools. Each address has one state, so the
// three counts of addresses add up to the size of the subnet.
type SubnetCounts struct {
	// Allocated counts the addresses that pools have, whether or not pods use them.
	Allocated int64
	// Free counts the addresses that are in no pool and not reserved.
	Free int64
	// Reserved counts the addresses outside the pools that a SpiderReservedIP covers.
	Reserved int64
	// AutomaticPools counts the pools of applications, and ManualPools the pools that a person wrote.
	AutomaticPools, ManualPools int
}

// subnetMetrics stores the metrics of SpiderSubnets. The mutex of [Cluster] guards it.
type subnetMetrics struct {
	addresses, pools, missing *prometheus.Desc
	countsBySubnet            map[string]SubnetCounts
	missingBySubnet           map[string]int64
}

func newSubnetMetrics() subnetMetrics {
	return subnetMetrics{
		addresses: prometheus.NewDesc("holdfast_subnet_addresses",
			"Addresses of a SpiderSubnet by state: allocated (to pools), free, reserved. The controller has them.",
			[]string{"subnet", "state"}, nil),
		pools: prometheus.NewDesc("holdfast_subnet_pools",
			"Pools of a SpiderSubnet by kind: automatic (of an application), manual. The controller has them.",
			[]string{"subnet", "kind"}, nil),
		missing: prometheus.NewDesc("holdfast_subnet_missing_addresses",
			"Addresses that automatic pools need, and that their SpiderSubnet cannot give. The controller has them.",
			[]string{"subnet"}, nil),
		countsBySubnet: map[string]SubnetCounts{}, missingBySubnet: map[string]int64{},
	}
}

// SetSubnetCounts stores the counts of a SpiderSubnet. It does nothing unless this controller is the leader.
func (m *Cluster) SetSubnetCounts(subnet string, counts SubnetCounts) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isLeader {
		m.subnets.countsBySubnet[subnet] = counts
	}
}

// ForgetSubnet drops the counts of a SpiderSubnet that no longer exists, or that is invalid.
func (m *Cluster) ForgetSubnet(subnet string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.subnets.countsBySubnet, subnet)
}

// SetSubnetShortage stores how many addresses the automatic pools of a SpiderSubnet lack. A shortage of 0 is
// exported only while the subnet has counts. The method does nothing unless this controller is the leader.
func (m *Cluster) SetSubnetShortage(subnet string, missing int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.subnets.missingBySubnet, subnet)
	if m.isLeader && missing > 0 {
		m.subnets.missingBySubnet[subnet] = missing
	}
}

func (s *subnetMetrics) reset() {
	clear(s.countsBySubnet)
	clear(s.missingBySubnet)
}

func (s *subnetMetrics) describe(to chan<- *prometheus.Desc) {
	to <- s.addresses
	to <- s.pools
	to <- s.missing
}

func (s *subnetMetrics) collect(to chan<- prometheus.Metric) {
	for name, c := range s.countsBySubnet {
		for state, n := range map[string]int64{"allocated": c.Allocated, "free": c.Free, "reserved": c.Reserved} {
			to <- prometheus.MustNewConstMetric(s.addresses, prometheus.GaugeValue, float64(n), name, state)
		}
		for kind, n := range map[string]int{"automatic": c.AutomaticPools, "manual": c.ManualPools} {
			to <- prometheus.MustNewConstMetric(s.pools, prometheus.GaugeValue, float64(n), name, kind)
		}
		if s.missingBySubnet[name] == 0 {
			to <- prometheus.MustNewConstMetric(s.missing, prometheus.GaugeValue, 0, name)
		}
	}
	for name, n := range s.missingBySubnet {
		to <- prometheus.MustNewConstMetric(s.missing, prometheus.GaugeValue, float64(n), name)
	}
}
