package metrics

import (
	"errors"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// These are the values of the label "reason" of holdfast_released_addresses_total that an agent reports.
const (
	ReleasedByDel      = "del"
	ReleasedByGC       = "gc"
	ReleasedWithoutDel = "no_del"
)

// Node holds the metrics of a node's agent.
type Node struct {
	registry         prometheus.Registerer
	requests         *prometheus.CounterVec
	duration         *prometheus.HistogramVec
	assignment       prometheus.Histogram
	conflicts        *prometheus.CounterVec
	releasedByReason map[string]prometheus.Counter
	journalSync      prometheus.Histogram

	// Leftover is the number of addresses that are still assigned to deleted or finished pods. JournalsLost
	// is 1 if the agent found leases but no journal when it started. The agent sets both.
	Leftover     prometheus.Gauge
	JournalsLost prometheus.Counter
	// AddressesInConflict counts the addresses of running pods that another host has too.
	AddressesInConflict prometheus.Gauge
	// Refusals are the pods that do not start, because the agent refuses their requests.
	Refusals *Refusals
}

// NewNode registers the metrics of an agent.
func NewNode(registry prometheus.Registerer) *Node {
	m := &Node{
		registry: registry,
		Refusals: newRefusals(),
		requests: newCounterVec("holdfast_cni_requests_total",
			"Requests of the CNI plugin, by verb and outcome: ok, exhausted, error.", "verb", "outcome"),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "holdfast_cni_request_duration_seconds",
			Help:    "How long requests of the CNI plugin took, by verb.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2, 16),
		}, []string{"verb"}),
		assignment: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "holdfast_assignment_duration_seconds",
			Help:    "How long the ADDs took that succeeded.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2, 17),
		}),
		conflicts: newCounterVec("holdfast_ip_conflicts_total",
			"Addresses found in use by external hosts, by outcome: set_aside if the pod gets another address, kept if the pod waits for its own, running if the pod had started.", "outcome"),
		releasedByReason: map[string]prometheus.Counter{},
		Leftover: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "holdfast_leftover_addresses", Help: "Addresses still assigned to pods that are gone or have finished.",
		}),
		AddressesInConflict: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "holdfast_addresses_in_conflict", Help: "Addresses of running pods for which an external host answers too.",
		}),
		JournalsLost: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "holdfast_journal_lost_total", Help: "1 if the agent found leases and no journal when it started.",
		}),
		journalSync: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "holdfast_journal_sync_duration_seconds",
			Help:    "How long it took to have a change of the journal on disk.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2, 14),
		}),
	}
	// These series start at zero, so that Prometheus sees their first increment as an increase.
	for _, outcome := range []string{ConflictKept, ConflictSetAside, ConflictWhileRunning} {
		m.conflicts.WithLabelValues(outcome)
	}
	m.requests.WithLabelValues("add", "exhausted")
	m.requests.WithLabelValues("add", "error")
	for _, reason := range []string{ReleasedByDel, ReleasedByGC, ReleasedWithoutDel} {
		m.releasedByReason[reason] = prometheus.NewCounter(releasedAddressesOpts(reason))
		registry.MustRegister(m.releasedByReason[reason])
	}
	registry.MustRegister(m.requests, m.duration, m.assignment, m.conflicts, m.AddressesInConflict, m.Leftover, m.JournalsLost, m.journalSync, m.Refusals)
	return m
}

// ObserveCNIRequest records the outcome and the duration of one CNI request on the agent's socket.
func (m *Node) ObserveCNIRequest(path string, err error, took time.Duration) {
	outcome := "ok"
	if _, isExhausted := errors.AsType[*lessee.ExhaustedError](err); isExhausted {
		outcome = "exhausted"
	} else if err != nil {
		outcome = "error"
	}
	verb := filepath.Base(path)
	m.requests.WithLabelValues(verb, outcome).Inc()
	m.duration.WithLabelValues(verb).Observe(took.Seconds())
	if verb == "add" && err == nil {
		m.assignment.Observe(took.Seconds())
	}
}

// These are the values of the label "outcome" of holdfast_ip_conflicts_total.
const (
	ConflictKept         = "kept"
	ConflictSetAside     = "set_aside"
	ConflictWhileRunning = "running"
)

// CountAddressConflicts counts n addresses that external hosts were found to use.
func (m *Node) CountAddressConflicts(outcome string, n int) {
	m.conflicts.WithLabelValues(outcome).Add(float64(n))
}

// CountReleasedAddresses counts the addresses that pods have released. It skips the addresses that stay
// pinned for a later pod, as a StatefulSet's addresses do.
func (m *Node) CountReleasedAddresses(reason string, released []lessee.Entry) {
	for _, e := range released {
		if !e.Sticky {
			m.releasedByReason[reason].Inc()
		}
	}
}

// TimeJournalWrites wraps disk so that the duration of each journal write is measured.
func (m *Node) TimeJournalWrites(disk lessee.Disk) lessee.Disk { return timedDisk{disk, m.journalSync} }

type timedDisk struct {
	lessee.Disk
	writeDuration prometheus.Observer
}

// Write writes to the journal and records how long that took.
func (d timedDisk) Write(puts []lessee.Entry, drops []netip.Addr) error {
	defer prometheus.NewTimer(d.writeDuration).ObserveDuration()
	return d.Disk.Write(puts, drops)
}

// RegisterLeaseMetrics registers the metrics that each scrape reads from l, which manages the node's leases.
// They show the number of leased addresses by state, the changes of leases, and the time until which the node
// may assign addresses.
func (m *Node) RegisterLeaseMetrics(l *lessee.Lessee) {
	for change, count := range map[string]func(lessee.Changes) int{
		"claim":    func(c lessee.Changes) int { return c.Claimed },
		"takeover": func(c lessee.Changes) int { return c.TakenOver },
		"yield":    func(c lessee.Changes) int { return c.Yielded },
	} {
		m.registry.MustRegister(prometheus.NewCounterFunc(leaseChangesOpts(change),
			func() float64 { return float64(count(l.Changes())) }))
	}
	m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "holdfast_assigning_until_timestamp_seconds",
		Help: "Until when the node may assign new addresses without hearing from the API server, in seconds since 1970; 0 before it may.",
	}, func() float64 { return unixSeconds(l.TrustedUntil()) }))
	countLeased := func(state lessee.State, count func() int) {
		m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name:        "holdfast_leased_addresses",
			Help:        "Addresses leased to this node, by their state in the journal.",
			ConstLabels: prometheus.Labels{"state": string(state)},
		}, func() float64 { return float64(count()) }))
	}
	for _, state := range []lessee.State{lessee.Assigned, lessee.Placing, lessee.Retained, lessee.Cooling, lessee.Yielding} {
		countLeased(state, func() int { return len(l.Where(func(e *lessee.Entry) bool { return e.State == state })) })
	}
	countLeased("free", func() int { return len(l.Free()) })
}
