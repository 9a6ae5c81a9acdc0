package holder

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// A tenant can name any address in the annotations of its pods, and perhaps in the status of its IPAMClaims.
// So these fields are believed only for an address that the tenant could ask for anyway.

// NamespaceMayUse reports whether the pods of a namespace may have an address: either a pool that contains
// the address serves the namespace, or no pool contains it. labels are the namespace's labels.
func NamespaceMayUse(pools []*v2beta1.SpiderIPPool, namespace string, labels map[string]string, addr netip.Addr) bool {
	pools = PoolsContaining(pools, addr)
	return len(pools) == 0 || slices.ContainsFunc(pools, func(p *v2beta1.SpiderIPPool) bool { return selection.IsForNamespace(p, namespace, labels) })
}

// PoolsContaining returns the pools that have an address.
func PoolsContaining(pools []*v2beta1.SpiderIPPool, addr netip.Addr) (matching []*v2beta1.SpiderIPPool) {
	for _, p := range pools {
		if p.Spec.Has(addr) {
			matching = append(matching, p)
		}
	}
	return matching
}

// NamespaceAccessChecker checks whether a namespace may use an address, in a program that has no cache of
// namespaces. It serves one task, because it never refreshes what it has read. It fetches each
// namespace once, and only if a pool selects namespaces by their labels.
type NamespaceAccessChecker struct {
	Cluster *cluster.Client
	// Pools lists the pools whose namespace restrictions are checked. If it is nil, the first check lists all
	// pools of the cluster.
	Pools []*v2beta1.SpiderIPPool

	labels map[string]map[string]string
}

// NamespaceMayUse reports whether the pods of a namespace may have an address.
func (a *NamespaceAccessChecker) NamespaceMayUse(ctx context.Context, namespace string, addr netip.Addr) (bool, error) {
	if a.Pools == nil {
		pools := []*v2beta1.SpiderIPPool{}
		err := kube.ForEachListed(ctx, a.Cluster.Kinds().IPPools().List, metav1.ListOptions{}, func(p *v2beta1.SpiderIPPool) {
			pools = append(pools, &v2beta1.SpiderIPPool{Labels: p.Labels, Spec: p.Spec})
		})
		if err != nil {
			return false, fmt.Errorf("list pools: %w", err)
		}
		a.Pools = pools
	}
	pools := PoolsContaining(a.Pools, addr)
	labels, err := a.LabelsFor(ctx, namespace, pools)
	return err == nil && NamespaceMayUse(pools, namespace, labels, addr), err
}

// LabelsFor returns the labels of a namespace. It may return nil if none of the pools selects by them.
func (a *NamespaceAccessChecker) LabelsFor(ctx context.Context, namespace string, pools []*v2beta1.SpiderIPPool) (map[string]string, error) {
	if labels, known := a.labels[namespace]; known || !slices.ContainsFunc(pools, SelectsNamespacesByLabels) {
		return labels, nil
	}
	namespaces := a.Cluster.Kube().Namespaces()
	stored, err := namespaces.Get(ctx, namespace, metav1.GetOptions{})
	if apierrors.IsForbidden(err) { // RBAC allows the controller to get namespaces, but allows agents only to list them.
		err = kube.ForEachListed(ctx, namespaces.List, metav1.SingleObject(metav1.ObjectMeta{Name: namespace}), func(n *corev1.Namespace) { stored = n })
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("read namespace %s: %w", namespace, err)
	}
	if a.labels == nil {
		a.labels = map[string]map[string]string{}
	}
	a.labels[namespace] = stored.Labels
	return stored.Labels, nil
}

// SelectsNamespacesByLabels reports whether the labels of a namespace decide whether the pool serves it.
func SelectsNamespacesByLabels(pool *v2beta1.SpiderIPPool) bool {
	return pool.Spec.NamespaceAffinity != nil && len(pool.Spec.NamespaceName) == 0
}
