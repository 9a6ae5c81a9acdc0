package poolstatus

import (
	"maps"
	"slices"
	"sync"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
)

// formerPools remembers the pools that are gone, for as long as SpiderEndpoints name them. Without it, each status
// would need a look at the names of all pools. It is as current as the event handlers, which queue the pools that
// they concern afterwards.
type formerPools struct {
	mu    sync.Mutex
	names map[string]bool
}

// consider remembers those of the names that no pool has.
func (f *formerPools) consider(caches *reconcile.Caches, names ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range names {
		if _, exists := caches.Pools.Get(name); !exists {
			if f.names == nil {
				f.names = map[string]bool{}
			}
			f.names[name] = true
		}
	}
}

// list returns the names in order, and forgets those that have a pool again, or no endpoint any more.
func (f *formerPools) list(caches *reconcile.Caches) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.names, func(name string, _ bool) bool {
		_, exists := caches.Pools.Get(name)
		return exists || len(caches.Endpoints.By(reconcile.IndexEndpointsByPool, name)) == 0
	})
	return slices.Sorted(maps.Keys(f.names))
}
