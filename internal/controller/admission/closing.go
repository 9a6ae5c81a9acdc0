package admission

import (
	"context"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
)

// closingWarnings warns if an update of a pool's namespaces leaves out one that has its addresses. was is nil for a new pool.
func (h *Handler) closingWarnings(ctx context.Context, is, was *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool) []string {
	if was == nil || h.config.Kube == nil ||
		slices.Equal(is.Spec.NamespaceName, was.Spec.NamespaceName) && equality.Semantic.DeepEqual(is.Spec.NamespaceAffinity, was.Spec.NamespaceAffinity) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*warningTimeout)
	defer cancel()
	users, err := h.reader.usersOfPool(ctx, was, others)
	labels := map[string]map[string]string{}
	for user := range maps.Values(users) {
		name := user.Holder.Namespace
		if _, isRead := labels[name]; !isRead && err == nil && holder.SelectsNamespacesByLabels(is) {
			if namespace, err := h.config.Kube.Namespaces().Get(ctx, name, metav1.GetOptions{}); err == nil {
				labels[name] = namespace.Labels
			}
		}
	}
	if f := forecast.ClosedToUsers(is, slices.Collect(maps.Values(users)), labels); f != nil && err == nil {
		return []string{f.Error()}
	}
	return nil
}
