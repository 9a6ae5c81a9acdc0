package poolstatus

import (
	"errors"
	"slices"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// In a cluster with Holdfast's routed network, each pool is either for that network or for a LAN. The first evidence
// goes into [v1alpha1.RoutedAnnotation], by which agents, webhook and kubectl plugin keep the two apart.

// indexByPool indexes networks by [poolsNamedForLAN].
const indexByPool = "pool"

// poolsNamedForLAN returns the pools that a network names, unless it is the routed network.
func poolsNamedForLAN(stored *nadv1.NetworkAttachmentDefinition) []string {
	n, _ := forecast.ParseNetwork(stored.Name, stored.Spec.Config) // An invalid network names no pool.
	pools := slices.Concat(n.IPv4, n.IPv6)
	if n.Config.Plugin == selection.RoutedPlugin || len(pools) > bounded.PoolNames {
		return nil
	}
	return slices.DeleteFunc(pools, func(name string) bool { return len(name) > bounded.NameBytes })
}

// followEvidenceOfLinks queues the pools that a network names, and those in the subnet of a pool that has just been
// annotated. They do not wait for a batch, because a pod of the same manifest is about to start.
func (r *reconciler) followEvidenceOfLinks() error {
	enqueue := func(pool *v2beta1.SpiderIPPool) {
		if _, isAnnotated := pool.Annotations[v1alpha1.RoutedAnnotation]; !isAnnotated {
			r.queue.Add(pool.Name)
		}
	}
	networkChanged := func(was, is *reconcile.Network) {
		if was != nil && was.ResourceVersion == is.ResourceVersion {
			return
		}
		for _, name := range r.lanPoolsOf(is) {
			if pool, ok := r.Pools.Get(name); ok {
				enqueue(pool)
			}
		}
	}
	poolChanged := func(was, is *v2beta1.SpiderIPPool) {
		if was != nil && was.Annotations[v1alpha1.RoutedAnnotation] != is.Annotations[v1alpha1.RoutedAnnotation] {
			for _, other := range r.poolsWithOverlappingSubnet(is) {
				enqueue(&other)
			}
		}
	}
	err := r.Pools.On(poolChanged, nil)
	if r.lanPoolsOf == nil {
		return err
	}
	index := func(n *reconcile.Network) ([]string, error) { return r.lanPoolsOf(n), nil }
	return errors.Join(err, r.Networks.AddTypedIndexers(cache.TypedIndexers[*reconcile.Network]{indexByPool: index}), r.Networks.On(networkChanged, nil))
}

// missingDefaults returns the JSON Patch with the defaults that a pool lacks, and with the kind of its link once that
// is known.
func (r *reconciler) missingDefaults(pool *v2beta1.SpiderIPPool) []admission.Operation {
	missing := admission.PoolDefaultsPatch(pool)
	_, isAnnotated := pool.Annotations[v1alpha1.RoutedAnnotation]
	if isAnnotated || pool.DeletionTimestamp != nil || r.settings.Selection.RoutedNetwork == "" {
		return missing
	}
	if isRouted, isKnown := r.findLinkOf(pool); isKnown {
		return append(missing, admission.RoutedAnnotationPatch(pool, isRouted))
	}
	return missing
}

// findLinkOf weighs the evidence for the kind of a pool's link, the strongest first.
func (r *reconciler) findLinkOf(pool *v2beta1.SpiderIPPool) (isRouted, isKnown bool) {
	subnet, invalid := pool.Spec.Prefix()
	addrs, err := r.poolAddresses(pool)
	if invalid != nil || err != nil {
		return false, false
	}
	ofSubnet := map[string]bool{}
	for _, other := range r.Pools.Overlapping(subnet) {
		ofSubnet[other.Annotations[v1alpha1.RoutedAnnotation]] = true
	}
	onLAN, withoutRoute := r.classifyAddressesInUse(pool)
	switch {
	case onLAN, len(r.Nodes.Overlapping(subnet)) > 0, ofSubnet["false"]:
		return false, true
	case ofSubnet["true"] && !withoutRoute:
		return true, true
	case r.isNamedForLAN(pool):
		return false, true
	}
	return true, r.hasRoutedAddresses(addrs) && !withoutRoute
}

// classifyAddressesInUse reports whether a pod has an address of the pool on a link of its node, and whether one has an
// address to which the nodes have no route. That alone shows no LAN, because the route may still come.
func (r *reconciler) classifyAddressesInUse(pool *v2beta1.SpiderIPPool) (onLAN, withoutRoute bool) {
	for _, e := range r.Endpoints.By(reconcile.IndexEndpointsByPool, pool.Name) {
		for _, c := range e.Evidence {
			b, ok := r.Blocks.Get(lease.Name(lease.BlockOf(c.Addr)))
			if isRouted := ok && b.Routed.Has(lease.Offset(c.Addr)); c.Pool != pool.Name || isRouted {
				continue
			}
			if d, _ := cluster.DecodeAddressConfig(c.Detail); ok && d.Link != "" && c.IsConfirmedBy(&b.Block) {
				return true, true
			}
			withoutRoute = true
		}
	}
	return false, withoutRoute
}

// isNamedForLAN reports whether a LAN's network names the pool. A tenant's network says nothing about a pool that may
// be closed to its namespace.
func (r *reconciler) isNamedForLAN(pool *v2beta1.SpiderIPPool) bool {
	return slices.ContainsFunc(r.Networks.By(indexByPool, pool.Name), func(n *reconcile.Network) bool {
		isOpen := pool.Spec.NamespaceAffinity == nil && selection.IsForNamespace(pool, n.Namespace, nil)
		return isOpen || n.Namespace == r.settings.Selection.InstallNamespace
	})
}
