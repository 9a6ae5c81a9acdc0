package multus

import (
	"context"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/lease"
)

// A SpiderMultusConfig and its definition are compared as a whole, so they have no smaller decoded form. The caches
// keep only a stub of a large object, with the fields that they are indexed by. A stub has no generation.
// [reconcile.Network] is the cached form of a definition.

func stubLargeConfig(smc *v2beta1.SpiderMultusConfig) {
	if bounded.Size(smc) > bounded.CachedBytes {
		name := bounded.Name(smc.DefinitionName())
		*smc = v2beta1.SpiderMultusConfig{ObjectMeta: bounded.Meta(&smc.ObjectMeta)}
		smc.Generation, smc.Annotations = 0, map[string]string{v2beta1.AnnotationDefinitionName: name}
	}
}

// fetchIfStub returns the whole object for a cached one.
func fetchIfStub[T metav1.Object](ctx context.Context, cached T, get func(context.Context, string, metav1.GetOptions) (T, error)) (T, error) {
	if cached.GetGeneration() != 0 {
		return cached, nil
	}
	whole, err := get(ctx, cached.GetName(), metav1.GetOptions{})
	if err == nil && whole.GetResourceVersion() != cached.GetResourceVersion() {
		err = lease.ErrConflict
	}
	if err != nil {
		return cached, fmt.Errorf("read network %s/%s: %w", cached.GetNamespace(), cached.GetName(), reconcile.WrapIfWriteConflict(err))
	}
	return whole, nil
}
