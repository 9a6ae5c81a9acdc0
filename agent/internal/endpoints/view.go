package endpoints

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"

	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/lease"
)

// View is a [lease.Cluster] that caches the endpoints that this agent has read,
// written or listed. It is used instead of a watch: the API server has no index of endpoints
// by node, so it would check each change against the watches of all nodes.
type View struct {
	lease.Cluster
	mu sync.Mutex
	// complete is set after the first list.
	complete bool
	// pruned is set if the last endpoint that was written with networks was stored without them: its definition is that of
	// an earlier release, or Spiderpool's.
	pruned atomic.Bool
	known  map[types.NamespacedName]lease.Endpoint
	// doubtful has the versions on which updates without an answer were based. Such an update
	// may still take effect, also after a read.
	doubtful map[types.NamespacedName]string
}

func nameOf(e *lease.Endpoint) types.NamespacedName {
	return types.NamespacedName{Namespace: e.Namespace, Name: e.Pod}
}

// NewView returns a View of a cluster.
func NewView(c lease.Cluster) *View {
	return &View{Cluster: c, known: map[types.NamespacedName]lease.Endpoint{}, doubtful: map[types.NamespacedName]string{}}
}

// Endpoint is a method of [lease.Cluster], like the next two.
func (v *View) Endpoint(ctx context.Context, namespace, pod string) (lease.Endpoint, error) {
	e, err := v.Cluster.Endpoint(ctx, namespace, pod)
	switch {
	case err == nil:
		v.saw(e)
	case errors.Is(err, lease.ErrNotFound):
		v.forget(types.NamespacedName{Namespace: namespace, Name: pod})
	}
	return e, err
}

func (v *View) PutEndpoint(ctx context.Context, e lease.Endpoint) (lease.Endpoint, error) {
	stored, err := v.Cluster.PutEndpoint(ctx, e)
	if err == nil {
		v.saw(stored)
		if len(networksOf(&e)) > 0 {
			v.pruned.Store(len(networksOf(&stored)) == 0)
		}
	}
	v.wrote(&e, err)
	return stored, err
}

func (v *View) DeleteEndpoint(ctx context.Context, e lease.Endpoint) error {
	err := v.Cluster.DeleteEndpoint(ctx, e)
	if err == nil {
		v.forget(nameOf(&e))
	}
	return err
}

// saw caches an endpoint, unless a later version is cached.
func (v *View) saw(e lease.Endpoint) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !lease.Newer(v.known[nameOf(&e)].Version, e.Version) {
		v.known[nameOf(&e)] = e
	}
}

func (v *View) forget(name types.NamespacedName) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.known, name)
}

// wrote records the result of an update. After a success or a conflict, no earlier update that
// was based on the same or an older version can take effect.
func (v *View) wrote(e *lease.Endpoint, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if lease.Newer(v.doubtful[nameOf(e)], e.Version) {
		return
	}
	switch {
	case err == nil || errors.Is(err, lease.ErrConflict):
		delete(v.doubtful, nameOf(e))
	case !errors.Is(err, lease.ErrRefused):
		v.doubtful[nameOf(e)] = e.Version
	}
}

func (v *View) storesNetworks() bool { return !v.pruned.Load() }

// isComplete reports whether an endpoint that is not cached most likely does not exist.
func (v *View) isComplete() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.complete
}

// get returns an endpoint from the cache.
func (v *View) get(name types.NamespacedName) (e lease.Endpoint, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	e, ok = v.known[name]
	return e, ok
}

// settled reports whether no update of the endpoint by this agent can still take effect.
func (v *View) settled(name types.NamespacedName) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	_, doubtful := v.doubtful[name]
	return !doubtful
}

// Leave removes the endpoint of a deleted pod. Garbage collection deletes it, unless it is an
// identity's.
func (v *View) Leave(namespace, pod, podUID string) {
	name := types.NamespacedName{Namespace: namespace, Name: pod}
	v.mu.Lock()
	defer v.mu.Unlock()
	if e, ok := v.known[name]; ok && e.PodUID == podUID && !e.Sticky {
		delete(v.known, name)
		delete(v.doubtful, name)
	}
}

// replace fills the cache from a list of the node's endpoints, which may be old: endpoints of
// a later version than the list's stay. An update of an endpoint that does not exist cannot
// take effect.
func (v *View) replace(listed []lease.Endpoint, version string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := make(map[types.NamespacedName]lease.Endpoint, len(listed))
	for _, e := range listed {
		now[nameOf(&e)] = e
	}
	for name, e := range v.known {
		if lease.Newer(e.Version, version) {
			now[name] = e
		}
	}
	v.known, v.complete = now, true
	maps.DeleteFunc(v.doubtful, func(name types.NamespacedName, _ string) bool {
		_, there := now[name]
		return !there
	})
}
