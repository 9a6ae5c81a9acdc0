package metrics

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"
)

// noNode is the label "node" of a pod that is not scheduled. A scrape that adds its own label "node" would fill an
// empty one with the leader's node.
const noNode = "(none)"

// ComponentOnNode is one of Holdfast's daemons on one node. Node is empty for a pod that is not scheduled.
type ComponentOnNode struct{ Component, Node string }

// Readiness says which of Holdfast's daemons work.
type Readiness struct {
	// Ready has an entry for each daemon that should run.
	Ready map[ComponentOnNode]bool
	// SilentNodes are the nodes with such an entry whose kubelet has stopped reporting.
	SilentNodes map[string]bool
}

// Components is the [prometheus.Collector] of a [Readiness]. Only the leader registers it.
type Components struct {
	read        func() Readiness
	ready, down *prometheus.Desc
}

// NewComponents returns a collector that calls read at each scrape.
func NewComponents(read func() Readiness) *Components {
	return &Components{
		read: read,
		ready: prometheus.NewDesc("holdfast_component_ready",
			"1 if a node has a ready pod of the component (agent, multus, controller), 0 if it should have one. The controller has them.",
			[]string{"component", "node"}, nil),
		down: prometheus.NewDesc("holdfast_node_down",
			"1 for a node whose kubelet has stopped reporting, absent for other nodes. The controller has them.", []string{"node"}, nil),
	}
}

// Describe implements [prometheus.Collector].
func (c *Components) Describe(to chan<- *prometheus.Desc) {
	to <- c.ready
	to <- c.down
}

// Collect implements [prometheus.Collector].
func (c *Components) Collect(to chan<- prometheus.Metric) {
	r := c.read()
	for at, isReady := range r.Ready {
		value := 0.0
		if isReady {
			value = 1
		}
		to <- prometheus.MustNewConstMetric(c.ready, prometheus.GaugeValue, value, at.Component, cmp.Or(at.Node, noNode))
	}
	for node := range r.SilentNodes {
		to <- prometheus.MustNewConstMetric(c.down, prometheus.GaugeValue, 1, node)
	}
}
