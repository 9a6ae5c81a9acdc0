package sim

import (
	"context"
	"slices"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// In every second run, all pods are on the network that other nodes have routes to. The agents
// keep the labels of blocks that say so.

// routedNetwork returns the name of that network, if this is such a run.
func (h *sim) routedNetwork() string {
	if h.seed%2 == 0 {
		return "net"
	}
	return ""
}

// marksOf returns the annotations of a pool. In half of these runs, the pools of that network are marked for it, so that
// an agent prepares their pods. In the others, a block's labels follow only after the ADD.
func (h *sim) marksOf(pool string) map[string]string {
	if h.seed%4 != 0 || !slices.Contains([]string{"four", "overlapping", "six"}, pool) {
		return nil
	}
	return map[string]string{v1alpha1.RoutedAnnotation: "true"}
}

// mark has an agent compare the labels with its journal.
func (h *sim) mark(n *simNode) {
	if n.agent != nil && n.agent.started && h.routedNetwork() != "" {
		h.alone(n, "routed labels", func(ctx context.Context, a *simAgent) error {
			return a.LabelBlocks(ctx)
		}, nil)
	}
}

// agreeOnRoutes fails if other nodes do not learn that a pod is reached through its node.
func (h *sim) agreeOnRoutes() {
	labels, blocks := map[string]map[string]string{}, h.blocksByPrefix()
	for _, b := range memapi.All[*v1alpha1.IPBlock](h.api, "ipblocks") {
		labels[b.Name] = b.Labels
	}
	for _, n := range h.nodes {
		if n.agent == nil || h.routedNetwork() == "" {
			continue
		}
		for _, e := range n.disk.Entries() {
			b, o := blocks[lease.BlockOf(e.Addr)], lease.Offset(e.Addr)
			if e.Network != h.routedNetwork() || e.State != lessee.Assigned || !b.LeasedTo(n.agent.Node.UID).Has(o) {
				continue // it is in another network, the journal was lost, or the lease is another node's
			}
			if !ipblock.RoutedAddressesFromLabels(labels[b.Name()]).Has(o) || !ipblock.NextHopFromLabels(labels[b.Name()], n.agent.Node.UID).IsValid() {
				h.fail("other nodes do not find %s of pod %s on %s by the labels of its block: %v", e.Addr, e.Pod, n.name, labels[b.Name()])
			}
		}
	}
}
