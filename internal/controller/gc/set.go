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

// StatefulSet holds the ordinals that a StatefulSet wants, and its retention policy for the addresses of all other
// ordinals.
type StatefulSet struct {
	identity.Window
	Retention identity.Retention
}

// StatefulSetOf returns the wanted ordinals and the retention policy of a StatefulSet.
func StatefulSetOf(set *appsv1.StatefulSet) StatefulSet {
	return StatefulSet{identity.WindowOf(set), identity.RetentionOf(set)}
}

// deletedSetPolicies holds the retention policies of recently deleted StatefulSets, by namespace/name. An
// entry is dropped once all endpoints carry its policy or, if it retains nothing, once all its addresses are
// released.
type deletedSetPolicies struct {
	mu       sync.Mutex
	policies map[string]identity.Retention
}

func (f *deletedSetPolicies) get(key string) (was identity.Retention, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	was, ok = f.policies[key]
	return was, ok
}

func (f *deletedSetPolicies) put(key string, was identity.Retention) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.policies[key] = was
}

func (f *deletedSetPolicies) drop(key string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.policies, key)
}

// fetchSet fetches a StatefulSet by a quorum read for the [Collector]. For a recently deleted StatefulSet it
// returns the remembered retention policy.
func (r *reconciler) fetchSet(ctx context.Context, namespace, name string) (StatefulSet, error) {
	set, err := r.cluster.Kube().StatefulSets(namespace).Get(ctx, name, metav1.GetOptions{})
	if err == nil {
		return StatefulSetOf(set), nil
	}
	if !apierrors.IsNotFound(err) {
		return StatefulSet{}, err
	}
	if was, ok := r.deletedSets.get(namespace + "/" + name); ok {
		return StatefulSet{Retention: was}, nil
	}
	return StatefulSet{}, lease.ErrNotFound
}

// cachedSet is like fetchSet, but reads the informer cache. It returns the zero Set for an unknown
// StatefulSet.
func (r *reconciler) cachedSet(key string) StatefulSet {
	if set, ok := r.StatefulSets.Get(key); ok {
		return StatefulSetOf(set)
	}
	was, _ := r.deletedSets.get(key)
	return StatefulSet{Retention: was}
}
