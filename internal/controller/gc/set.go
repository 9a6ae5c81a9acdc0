package gc

import (
	"context"
	"sync"

	appsv1 "k8s.io/api/apps/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Set is what a StatefulSet says of its pods: which it wants, and what becomes of the others.
type Set struct {
	identity.Window
	Others identity.Retention
}

// SetOf returns the wishes of a StatefulSet.
func SetOf(set *appsv1.StatefulSet) Set {
	return Set{identity.WindowOf(set), identity.RetentionOf(set)}
}

// formerSets are the StatefulSets, by namespace/name, that were deleted lately. A set is dropped when
// all endpoints have its policy, or if it has none, when all its addresses are given back.
type formerSets struct {
	mu   sync.Mutex
	sets map[string]identity.Retention
}

func (f *formerSets) get(key string) (was identity.Retention, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	was, ok = f.sets[key]
	return was, ok
}

func (f *formerSets) put(key string, was identity.Retention) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sets[key] = was
}

func (f *formerSets) drop(key string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.sets, key)
}

// findSet is a quorum read for the [Collector].
func (r *reconciler) findSet(ctx context.Context, namespace, name string) (Set, error) {
	set, err := r.cluster.Kube().StatefulSets(namespace).Get(ctx, name, metav1.GetOptions{})
	if err == nil {
		return SetOf(set), nil
	}
	if !apierrors.IsNotFound(err) {
		return Set{}, err
	}
	if was, ok := r.former.get(namespace + "/" + name); ok {
		return Set{Others: was}, nil
	}
	return Set{}, lease.ErrNotFound
}

// cachedSet is findSet by the caches. Without a StatefulSet it returns the zero Set.
func (r *reconciler) cachedSet(key string) Set {
	if set, ok := r.StatefulSets.Get(key); ok {
		return SetOf(set)
	}
	was, _ := r.former.get(key)
	return Set{Others: was}
}
