package gc

import (
	"context"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/keep"
	"github.com/holdfast-ipam/holdfast/lease"
)

// deletedStatefulSetPolicies holds the address retention policies of recently deleted StatefulSets, by
// namespace/name. A policy is dropped once it has been copied to the SpiderEndpoints of all the StatefulSet's
// pods. A policy that retains nothing is dropped once all addresses of these pods are released.
type deletedStatefulSetPolicies struct {
	mu       sync.Mutex
	policies map[string]identity.StatefulSetRetention
}

func (f *deletedStatefulSetPolicies) get(key string) (policy identity.StatefulSetRetention, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	policy, ok = f.policies[key]
	return policy, ok
}

func (f *deletedStatefulSetPolicies) put(key string, policy identity.StatefulSetRetention) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.policies[key] = policy
}

func (f *deletedStatefulSetPolicies) drop(key string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.policies, key)
}

// fetchStatefulSet fetches a StatefulSet by a quorum read for the [Collector]. For a recently deleted
// StatefulSet it returns the remembered retention policy.
func (r *reconciler) fetchStatefulSet(ctx context.Context, namespace, name string) (keep.StatefulSet, error) {
	set, err := r.cluster.Kube().StatefulSets(namespace).Get(ctx, name, metav1.GetOptions{})
	if err == nil {
		return keep.StatefulSetOf(set), nil
	}
	if !apierrors.IsNotFound(err) {
		return keep.StatefulSet{}, err
	}
	if was, ok := r.deletedSets.get(namespace + "/" + name); ok {
		return keep.StatefulSet{Retention: was}, nil
	}
	return keep.StatefulSet{}, lease.ErrNotFound
}

// cachedStatefulSet returns a StatefulSet's pod ordinals and retention policy from the informer cache. For a
// recently deleted StatefulSet it returns the remembered policy. For an unknown StatefulSet it returns the
// zero value.
func (r *reconciler) cachedStatefulSet(key string) keep.StatefulSet {
	if set, ok := r.StatefulSets.Get(key); ok {
		return keep.StatefulSet{StatefulSetOrdinals: set.Ordinals, Retention: set.Retention, Exists: true}
	}
	was, _ := r.deletedSets.get(key)
	return keep.StatefulSet{Retention: was}
}
