package metrics

import (
	"maps"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// These are the values of the label "reason" of holdfast_refused_pods.
const (
	// RefusedExhausted means that the pod's pools have no address left.
	RefusedExhausted = "exhausted"
	// RefusedRequest means that the pod or its network asks for something that it cannot get.
	RefusedRequest = "request"
	// RefusedError means that the agent cannot serve a valid request.
	RefusedError = "error"
)

const (
	// refusalLifetime is how long a refusal counts if the kubelet does not try again. The kubelet repeats a failed
	// start within a minute. The alerts wait longer than this, so that a single refusal fires none.
	refusalLifetime = 2 * time.Minute
	// maxPoolsOfRefusal limits the series of a pod whose wildcard matches many pools.
	maxPoolsOfRefusal = 8
)

// PodRequest identifies a request that the kubelet repeats, each time for another sandbox, until the pod starts.
type PodRequest struct{ Path, Namespace, Pod, Interface string }

// Refusal is the last answer to a [PodRequest] that has failed. Pools is empty if none was selected.
type Refusal struct {
	Reason string
	Pools  []string
}

// Refusals is the [prometheus.Collector] of the pods that an agent keeps refusing. Its series end with the
// refusals, so their number does not grow with the pools that a node has ever used.
type Refusals struct {
	description *prometheus.Desc

	mu   sync.Mutex
	last map[PodRequest]timedRefusal
	// swept is when the expired refusals were last removed.
	swept time.Time
}

type timedRefusal struct {
	Refusal
	at time.Time
}

func newRefusals() *Refusals {
	return &Refusals{last: map[PodRequest]timedRefusal{}, description: prometheus.NewDesc("holdfast_refused_pods",
		"Pods of this node whose last request was refused within two minutes, by pool and reason: exhausted, request, error.",
		[]string{"pool", "reason"}, nil)}
}

// Refuse records that a request has failed.
func (r *Refusals) Refuse(q PodRequest, refusal Refusal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.swept) > refusalLifetime { // An agent may never be scraped.
		r.sweep()
	}
	refusal.Pools = refusal.Pools[:min(len(refusal.Pools), maxPoolsOfRefusal)]
	if len(refusal.Pools) == 0 {
		refusal.Pools = []string{""}
	}
	r.last[q] = timedRefusal{refusal, time.Now()}
}

// Grant records that a request has succeeded.
func (r *Refusals) Grant(q PodRequest) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.last, q)
}

func (r *Refusals) sweep() {
	r.swept = time.Now()
	maps.DeleteFunc(r.last, func(_ PodRequest, refusal timedRefusal) bool { return r.swept.Sub(refusal.at) > refusalLifetime })
}

// Describe implements [prometheus.Collector].
func (r *Refusals) Describe(to chan<- *prometheus.Desc) { to <- r.description }

// Collect implements [prometheus.Collector].
func (r *Refusals) Collect(to chan<- prometheus.Metric) {
	for s, pods := range r.podsBySeries() {
		to <- prometheus.MustNewConstMetric(r.description, prometheus.GaugeValue, float64(len(pods)), s.pool, s.reason)
	}
}

type refusalSeries struct{ pool, reason string }

func (r *Refusals) podsBySeries() map[refusalSeries]map[string]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sweep()
	pods := map[refusalSeries]map[string]bool{}
	for q, refusal := range r.last {
		for _, pool := range refusal.Pools {
			s := refusalSeries{pool, refusal.Reason}
			if pods[s] == nil {
				pods[s] = map[string]bool{}
			}
			pods[s][q.Namespace+"/"+q.Pod] = true
		}
	}
	return pods
}
