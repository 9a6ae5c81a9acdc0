package metrics

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/client-go/util/workqueue"
)

// WorkQueues holds the metrics of client-go's work queues, under the names that all Kubernetes components use. It
// is a [workqueue.MetricsProvider] and a [prometheus.Collector].
type WorkQueues struct {
	depth, unfinishedWork, longestRunning *prometheus.GaugeVec
	adds, retries                         *prometheus.CounterVec
	queueDuration, workDuration           *prometheus.HistogramVec
}

var _ workqueue.MetricsProvider = (*WorkQueues)(nil)

// NewWorkQueues returns empty work queue metrics. client-go adds a series for each queue that it creates.
func NewWorkQueues() *WorkQueues {
	gauge := func(name, help string) *prometheus.GaugeVec {
		return prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "workqueue_" + name, Help: help}, []string{"name"})
	}
	counter := func(name, help string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: "workqueue_" + name, Help: help}, []string{"name"})
	}
	histogram := func(name, help string) *prometheus.HistogramVec {
		return prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "workqueue_" + name, Help: help, Buckets: prometheus.ExponentialBuckets(0.001, 10, 6),
		}, []string{"name"})
	}
	return &WorkQueues{
		depth:          gauge("depth", "Items that wait in a work queue."),
		unfinishedWork: gauge("unfinished_work_seconds", "Total age of all items in progress."),
		longestRunning: gauge("longest_running_processor_seconds", "Age of the oldest item in progress."),
		adds:           counter("adds_total", "Items added to a work queue."),
		retries:        counter("retries_total", "Items added again, after a pause."),
		queueDuration:  histogram("queue_duration_seconds", "How long items waited in a work queue."),
		workDuration:   histogram("work_duration_seconds", "How long the work on an item took."),
	}
}

type workQueuesKey struct{}

// WithWorkQueues returns a context whose queues m measures. [workqueue.SetProvider] would serve only the first
// program of a process, and must not run while another program creates a queue.
func WithWorkQueues(ctx context.Context, m *WorkQueues) context.Context {
	return context.WithValue(ctx, workQueuesKey{}, m)
}

// QueueConfig returns the settings of a named queue, which is measured if ctx comes from [WithWorkQueues].
func QueueConfig[K comparable](ctx context.Context, name string) workqueue.TypedRateLimitingQueueConfig[K] {
	provider, _ := ctx.Value(workQueuesKey{}).(workqueue.MetricsProvider)
	return workqueue.TypedRateLimitingQueueConfig[K]{Name: name, MetricsProvider: provider}
}

func (m *WorkQueues) collectors() []prometheus.Collector {
	return []prometheus.Collector{m.depth, m.unfinishedWork, m.longestRunning, m.adds, m.retries, m.queueDuration, m.workDuration}
}

// Describe implements [prometheus.Collector].
func (m *WorkQueues) Describe(to chan<- *prometheus.Desc) {
	for _, c := range m.collectors() {
		c.Describe(to)
	}
}

// Collect implements [prometheus.Collector].
func (m *WorkQueues) Collect(to chan<- prometheus.Metric) {
	for _, c := range m.collectors() {
		c.Collect(to)
	}
}

// NewDepthMetric returns the gauge of the items that wait in the named queue.
func (m *WorkQueues) NewDepthMetric(name string) workqueue.GaugeMetric {
	return m.depth.WithLabelValues(name)
}

// NewAddsMetric returns the counter of the items added to the named queue.
func (m *WorkQueues) NewAddsMetric(name string) workqueue.CounterMetric {
	return m.adds.WithLabelValues(name)
}

// NewLatencyMetric returns the histogram of how long items wait in the named queue.
func (m *WorkQueues) NewLatencyMetric(name string) workqueue.HistogramMetric {
	return m.queueDuration.WithLabelValues(name)
}

// NewWorkDurationMetric returns the histogram of how long an item takes to process.
func (m *WorkQueues) NewWorkDurationMetric(name string) workqueue.HistogramMetric {
	return m.workDuration.WithLabelValues(name)
}

// NewUnfinishedWorkSecondsMetric returns the gauge of the total age of all items in progress.
func (m *WorkQueues) NewUnfinishedWorkSecondsMetric(name string) workqueue.SettableGaugeMetric {
	return m.unfinishedWork.WithLabelValues(name)
}

// NewLongestRunningProcessorSecondsMetric returns the gauge of the age of the oldest item in progress.
func (m *WorkQueues) NewLongestRunningProcessorSecondsMetric(name string) workqueue.SettableGaugeMetric {
	return m.longestRunning.WithLabelValues(name)
}

// NewRetriesMetric returns the counter of the retries in the named queue.
func (m *WorkQueues) NewRetriesMetric(name string) workqueue.CounterMetric {
	return m.retries.WithLabelValues(name)
}
