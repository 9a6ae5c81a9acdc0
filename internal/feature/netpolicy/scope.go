package netpolicy

import (
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// indexByUnderlayIPAM indexes the NetworkAttachmentDefinitions of underlay networks under one of two keys:
// holdfastIPAM if their pods get addresses from Holdfast, and otherwise otherIPAM.
const (
	indexByUnderlayIPAM = "ipam"
	holdfastIPAM        = "holdfast"
	otherIPAM           = "other"
)

func (r *reconciler) underlayIPAMKeys(cached *reconcile.Network) ([]string, error) {
	switch n := r.networkOf(cached); {
	case n.kind == kindRouted, n.kind == kindUnknown:
		return nil, nil
	case n.usesHoldfastIPAM:
		return []string{holdfastIPAM}, nil
	}
	return []string{otherIPAM}, nil
}

// mayHaveUnderlayPods decides from the caches whether the pods of a namespace are worth a watch. Usually the
// namespace's endpoints answer that. If the cluster can have underlay pods without an endpoint, only a watch
// finds them.
func (r *reconciler) mayHaveUnderlayPods(namespace string, isDefaultUnderlay bool) bool {
	if len(r.caches.Networks.By(indexByUnderlayIPAM, otherIPAM)) > 0 {
		return true
	}
	hasUnderlayNetwork := isDefaultUnderlay || len(r.caches.Networks.By(indexByUnderlayIPAM, holdfastIPAM)) > 0
	if hasUnderlayNetwork && r.settings.SomePodsLackEndpoints {
		return true
	}
	mayBeUnderlay := func(a lease.EndpointAddress) bool {
		if a.Interface != cluster.FirstInterface {
			return true
		}
		return hasUnderlayNetwork && !r.isRouted(a)
	}
	return slices.ContainsFunc(r.caches.Endpoints.By(indexByNamespace, namespace), func(e *holder.Endpoint) bool {
		return slices.ContainsFunc(e.Record.Addresses, mayBeUnderlay)
	})
}

// isRouted reports whether an address belongs to the network in which Holdfast routes between the nodes.
func (r *reconciler) isRouted(a lease.EndpointAddress) bool {
	block, ok := r.caches.Blocks.Get(lease.Name(lease.BlockOf(a.Addr)))
	return ok && block.Routed.Has(lease.Offset(a.Addr))
}
