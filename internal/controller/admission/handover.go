package admission

import (
	"context"
	"fmt"
	"slices"

	"go4.org/netipx"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// No pool may drop an address in use, unless another pool has it. So a pool that is split, merged or renamed overlaps its
// successor between two requests. The webhook allows an overlap only in that shape, and only if it opens no address to
// further pods.

// findGivers divides the other pools into those whose addresses in use an update takes over, and the rest. It returns a
// warning for each of the former.
func (h *Handler) findGivers(ctx context.Context, is, was *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool) (rest []v2beta1.SpiderIPPool, warnings []string, err error) {
	for i := range others {
		var users holderByAddress
		if taken := addressesTakenOver(is, was, &others[i]); !isEmpty(taken) {
			holders, err := h.reader.findHolders(ctx, taken, holder.PoolScope{Pool: others[i].Name})
			if err != nil {
				return nil, nil, err
			}
			users, _ = h.reader.splitKeptAndReleasingAddresses(ctx, holders, isHeldByWorkload)
		}
		if len(users) == 0 {
			rest = append(rest, others[i])
			continue
		}
		warnings = append(warnings, fmt.Sprintf("this pool takes over addresses in use from pool %[1]s: %[2]s. Both pools assign their common addresses "+
			"until you take these out of pool %[1]s, or delete it. If you did not mean to split, merge or rename it, take this change back", others[i].Name, formatHolders(users)))
	}
	return rest, warnings, nil
}

// addressesTakenOver returns the addresses that an update gets from another pool, or nil unless it can be the first step of a
// split, a merger or a renaming: it adds only addresses of that pool, or all of them. was is nil for a new pool.
func addressesTakenOver(is, was, from *v2beta1.SpiderIPPool) *netipx.IPSet {
	isWritten := !application.IsAutomatic(is) && !application.IsAutomatic(from)
	if from.Name == is.Name || from.DeletionTimestamp != nil || !isWritten || from.Spec.Subnet != is.Spec.Subnet || servesFurtherPods(&is.Spec, &from.Spec) {
		return nil
	}
	own, errOwn := is.Spec.Addresses()
	its, errIts := from.Spec.Addresses()
	if errOwn != nil || errIts != nil {
		return nil
	}
	added := own
	if was != nil {
		added = AddressesRemovedFromPool(was, is)
	}
	if !isEmpty(subtractSet(added, its)) && !isEmpty(subtractSet(its, own)) {
		return nil
	}
	return intersectSets(added, its)
}

// servesFurtherPods reports whether a pool may give an address to a pod that could get none from the other pool, or that
// names no pool.
func servesFurtherPods(pool, other *v2beta1.IPPoolSpec) bool {
	var hasNoFurtherNamespace bool
	if len(other.NamespaceName) > 0 {
		isFurther := func(namespace string) bool { return !slices.Contains(other.NamespaceName, namespace) }
		hasNoFurtherNamespace = len(pool.NamespaceName) > 0 && !slices.ContainsFunc(pool.NamespaceName, isFurther)
	} else {
		hasNoFurtherNamespace = other.NamespaceAffinity == nil || len(pool.NamespaceName) == 0 && equality.Semantic.DeepEqual(pool.NamespaceAffinity, other.NamespaceAffinity)
	}
	hasNoFurtherLabels := other.PodAffinity == nil || equality.Semantic.DeepEqual(pool.PodAffinity, other.PodAffinity)
	return !hasNoFurtherNamespace || !hasNoFurtherLabels || pool.Default && !other.Default
}
