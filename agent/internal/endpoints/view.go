package endpoints

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// CachingClient is a [lease.Cluster] that caches the endpoints that this agent has read,
// written or listed. It is used instead of a watch: the API server has no index of endpoints
// by node, so it would check each change against the watches of all nodes.
type CachingClient struct {
	lease.Cluster
	// OnUpdate is called after each update of a cached endpoint. It may be nil.
	OnUpdate func(was, is *lease.Endpoint)

	mu sync.Mutex
	// listed is set once a list of the node's SpiderEndpoints has filled the cache. From then on, an endpoint that is
	// not cached most likely does not exist.
	listed bool
	// networksPruned is set if the API server dropped the network fields from the last SpiderEndpoint that
	// was written with such fields. That means that the installed CRD comes from Spiderpool.
	networksPruned atomic.Bool
	cached         map[types.NamespacedName]lease.Endpoint
	// writesInDoubt holds, for each endpoint, the resourceVersion of an update that got no response. Such an
	// update may still take effect, even after a later read.
	writesInDoubt map[types.NamespacedName]string
	// awaited holds each endpoint as it was while it awaited its first pod. The pod's first ADD ends that state,
	// and the ADDs of its other interfaces still have to know about it.
	awaited map[types.NamespacedName]lease.Endpoint
	// confirmed holds the addresses that the journal lacks and that their blocks have confirmed since the last list.
	confirmed map[endpointVersion][]netip.Addr
}

type endpointVersion struct {
	name    types.NamespacedName
	version string
}

func nameOf(e *lease.Endpoint) types.NamespacedName {
	return types.NamespacedName{Namespace: e.Namespace, Name: e.Pod}
}

// NewCachingClient returns a client that forwards to c and caches the SpiderEndpoints.
func NewCachingClient(c lease.Cluster) *CachingClient {
	return &CachingClient{
		Cluster: c, cached: map[types.NamespacedName]lease.Endpoint{}, writesInDoubt: map[types.NamespacedName]string{},
		awaited: map[types.NamespacedName]lease.Endpoint{}, confirmed: map[endpointVersion][]netip.Addr{},
	}
}

// Endpoint fetches an endpoint and updates the cache. Like PutEndpoint and DeleteEndpoint, it implements
// [lease.Cluster].
func (v *CachingClient) Endpoint(ctx context.Context, namespace, pod string) (lease.Endpoint, error) {
	e, err := v.Cluster.Endpoint(ctx, namespace, pod)
	switch {
	case err == nil:
		e = v.noteRequests(e)
		v.store(e)
	case errors.Is(err, lease.ErrNotFound):
		v.forget(types.NamespacedName{Namespace: namespace, Name: pod})
	}
	return e, err
}

func (v *CachingClient) PutEndpoint(ctx context.Context, e lease.Endpoint) (lease.Endpoint, error) {
	e, err := withoutUngrantedRequests(e, func(addr netip.Addr) (lease.Block, error) { return readBlock(ctx, v, addr) })
	if err != nil {
		return lease.Endpoint{}, err
	}
	was := v.entry(nameOf(&e)).stored
	stored, err := v.Cluster.PutEndpoint(ctx, e)
	if err == nil {
		v.store(stored)
		if was.Version == e.Version && v.OnUpdate != nil {
			v.OnUpdate(&was, &e)
		}
		if len(networksOf(&e)) > 0 {
			v.networksPruned.Store(len(networksOf(&stored)) == 0)
		}
	}
	v.recordWriteResult(&e, err)
	return stored, err
}

func (v *CachingClient) DeleteEndpoint(ctx context.Context, e lease.Endpoint) error {
	err := v.Cluster.DeleteEndpoint(ctx, e)
	if err == nil {
		v.forget(nameOf(&e))
	}
	return err
}

// store caches an endpoint, unless a later version is cached.
func (v *CachingClient) store(e lease.Endpoint) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !lease.Newer(v.cached[nameOf(&e)].Version, e.Version) {
		v.cached[nameOf(&e)] = e
	}
}

func (v *CachingClient) confirm(e *lease.Endpoint, addrs []netip.Addr) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if at := (endpointVersion{nameOf(e), e.Version}); len(addrs) > 0 {
		v.confirmed[at] = slices.Concat(v.confirmed[at], addrs)
	}
}

func (v *CachingClient) forget(name types.NamespacedName) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.cached, name)
}

// recordWriteResult records whether an update of a SpiderEndpoint went unanswered, and so may still take
// effect. A success or a conflict clears that record: earlier updates based on the same or an older
// resourceVersion can then no longer take effect.
func (v *CachingClient) recordWriteResult(e *lease.Endpoint, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if lease.Newer(v.writesInDoubt[nameOf(e)], e.Version) {
		return
	}
	switch {
	case err == nil || errors.Is(err, lease.ErrConflict):
		delete(v.writesInDoubt, nameOf(e))
	case !errors.Is(err, lease.ErrRefused):
		v.writesInDoubt[nameOf(e)] = e.Version
	}
}

// A cacheEntry is what the cache knows about one endpoint at one moment.
type cacheEntry struct {
	// stored is the endpoint, or the zero value.
	stored                                      lease.Endpoint
	wasCached, isCacheFilled, crdStoresNetworks bool
	// hasUnansweredUpdate is set if an update by this agent could still take effect.
	hasUnansweredUpdate bool
	confirmed           []netip.Addr
}

func (v *CachingClient) entry(name types.NamespacedName) cacheEntry {
	v.mu.Lock()
	defer v.mu.Unlock()
	e, cached := v.cached[name]
	_, inDoubt := v.writesInDoubt[name]
	return cacheEntry{e, cached, v.listed, !v.networksPruned.Load(), inDoubt, v.confirmed[endpointVersion{name, e.Version}]}
}

// all returns the cached endpoints, and whether a list has filled the cache.
func (v *CachingClient) all() (cached []lease.Endpoint, isFilled bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Collect(maps.Values(v.cached)), v.listed
}

// ForgetDeletedPod drops the SpiderEndpoint of a deleted pod from the cache, because Kubernetes garbage
// collection deletes the object. A SpiderEndpoint with pinned addresses outlives its pod, and stays cached.
func (v *CachingClient) ForgetDeletedPod(namespace, pod, podUID string) {
	name := types.NamespacedName{Namespace: namespace, Name: pod}
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.awaited, name)
	if e, ok := v.cached[name]; ok && e.PodUID == podUID && !e.Sticky {
		delete(v.cached, name)
		delete(v.writesInDoubt, name)
	}
}

// replaceCacheFromList refills the cache from a list of the node's SpiderEndpoints. The list may be stale, so
// cached objects that are newer than the list stay. Unanswered updates of objects that do not exist are
// forgotten, because such updates cannot take effect.
func (v *CachingClient) replaceCacheFromList(listed []lease.Endpoint, version string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := make(map[types.NamespacedName]lease.Endpoint, len(listed))
	for _, e := range listed {
		now[nameOf(&e)] = e
	}
	for name, e := range v.cached {
		if lease.Newer(e.Version, version) {
			now[name] = e
		}
	}
	v.cached, v.listed = now, true
	clear(v.confirmed)
	maps.DeleteFunc(v.writesInDoubt, func(name types.NamespacedName, _ string) bool {
		_, there := now[name]
		return !there
	})
}

// noteRequests remembers an endpoint that awaits its first pod, and marks its addresses as requests.
func (v *CachingClient) noteRequests(e lease.Endpoint) lease.Endpoint {
	if !cluster.AwaitsFirstPod(&e) {
		return e
	}
	for _, a := range e.Addresses {
		e.Requested = append(e.Requested, a.Addr)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.awaited[nameOf(&e)] = e
	return e
}

// Awaited returns an endpoint as it was while it awaited its first pod. The result is empty unless this agent has
// read the endpoint in that state.
func (v *CachingClient) Awaited(namespace, name string) *lease.Endpoint {
	v.mu.Lock()
	defer v.mu.Unlock()
	return new(v.awaited[types.NamespacedName{Namespace: namespace, Name: name}])
}
