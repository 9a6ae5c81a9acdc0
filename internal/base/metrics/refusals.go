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
	// maxNamespaces limits the namespaces that have series of their own. The rest count as otherNamespaces.
	maxNamespaces   = 20
	otherNamespaces = "(other)"
)

// PodRequest identifies a request that the kubelet repeats, each time for another sandbox, until the pod starts.
type PodRequest struct{ Path, Namespace, Pod, Interface string }

// Refusal is the last answer to a [PodRequest] that has failed. Pools is empty if none was selected.
type Refusal struct {
	Sandbox string
	Reason  string
	Pools   []string
}

// Refusals is the [prometheus.Collector] of the pods that an agent keeps refusing. Its series end with the
// refusals, so their number does not grow with the pools that a node has ever used.
type Refusals struct {
	refused, waiting *prometheus.Desc
	sandboxes        prometheus.Counter

	mu   sync.Mutex
	last map[PodRequest]timedRefusal
	// named has the namespaces with series of their own. One stays while it has refusals, so that its alert lasts.
	named map[string]bool
	// swept is when the expired refusals were last removed.
	swept time.Time
}

type timedRefusal struct {
	Refusal
	at time.Time
}

func newRefusals() *Refusals {
	return &Refusals{
		last: map[PodRequest]timedRefusal{}, named: map[string]bool{},
		// The label is not called namespace, because a scrape adds the agent's under that name.
		refused: prometheus.NewDesc("holdfast_refused_pods",
			"Pods of this node whose last request was refused within two minutes, by pool, namespace and reason: exhausted, request, error.",
			[]string{"pool", "reason", "pod_namespace"}, nil),
		waiting: prometheus.NewDesc("holdfast_waiting_pods", "The pods of holdfast_refused_pods, each counted once.", nil, nil),
		sandboxes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "holdfast_refused_sandboxes_total", Help: "Sandboxes for which a request was refused, however often the plugin repeated it.",
		}),
	}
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
	if r.last[q].Sandbox != refusal.Sandbox {
		r.sandboxes.Inc()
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
	stillNamed := map[string]bool{}
	for q := range r.last {
		if r.named[q.Namespace] {
			stillNamed[q.Namespace] = true
		}
	}
	r.named = stillNamed
}

// Describe implements [prometheus.Collector].
func (r *Refusals) Describe(to chan<- *prometheus.Desc) {
	to <- r.refused
	to <- r.waiting
	r.sandboxes.Describe(to)
}

// Collect implements [prometheus.Collector].
func (r *Refusals) Collect(to chan<- prometheus.Metric) {
	bySeries, all := r.pods()
	for s, pods := range bySeries {
		to <- prometheus.MustNewConstMetric(r.refused, prometheus.GaugeValue, float64(len(pods)), s.pool, s.reason, s.namespace)
	}
	to <- prometheus.MustNewConstMetric(r.waiting, prometheus.GaugeValue, float64(len(all)))
	r.sandboxes.Collect(to)
}

type refusalSeries struct{ pool, reason, namespace string }

// pods returns the names of the refused pods.
func (r *Refusals) pods() (bySeries map[refusalSeries]map[string]bool, all map[string]bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sweep()
	bySeries, all = map[refusalSeries]map[string]bool{}, map[string]bool{}
	for q, refusal := range r.last {
		pod, namespace := q.Namespace+"/"+q.Pod, otherNamespaces
		if r.named[q.Namespace] || len(r.named) < maxNamespaces {
			r.named[q.Namespace], namespace = true, q.Namespace
		}
		all[pod] = true
		for _, pool := range refusal.Pools {
			s := refusalSeries{pool, refusal.Reason, namespace}
			if bySeries[s] == nil {
				bySeries[s] = map[string]bool{}
			}
			bySeries[s][pod] = true
		}
	}
	return bySeries, all
}
