package watch

import (
	"context"
	"net/netip"
	"reflect"
	"sync/atomic"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/internal/base/panics"
)

// guardedInformer calls its decoder, indexers and handlers under the [panics.Guard] of the context in which it runs.
type guardedInformer[T Object] struct {
	cache.TypedSharedIndexInformer[T]
	guard atomic.Pointer[panics.Guard]
	// networksOf is [Options.Networks].
	networksOf func(T) []netip.Prefix
}

// RunWithContext fills and updates the cache until ctx ends.
func (i *guardedInformer[T]) RunWithContext(ctx context.Context) {
	i.guard.Store(panics.GuardOf(ctx))
	i.TypedSharedIndexInformer.RunWithContext(ctx)
}

// AddTypedIndexers adds indexes. An object for which an indexer panics stays cached, and is missing from that index.
func (i *guardedInformer[T]) AddTypedIndexers(indexers cache.TypedIndexers[T]) error {
	guarded := cache.TypedIndexers[T]{}
	for name, index := range indexers {
		guarded[name] = func(object T) (keys []string, err error) {
			i.guard.Load().Run("index", object, func() { keys, err = index(object) })
			return keys, err
		}
	}
	return i.TypedSharedIndexInformer.AddTypedIndexers(guarded)
}

func (i Informer[T]) callHandler(object T, handle func()) {
	var guard *panics.Guard
	if guarded, ok := i.TypedSharedIndexInformer.(*guardedInformer[T]); ok {
		guard = guarded.guard.Load()
	}
	guard.Run("handle a change", object, handle)
}

// Invalidator is a decoded form that can say that its content is unknown. Each form whose empty value would show
// an address as unused has to implement it.
type Invalidator interface{ Invalidate(reason error) }

// Decode returns decode(stored). If the guard recovers from a panic, the result has only the object's identity, and
// is invalid if it is an [Invalidator]. The object is not left out, because it would then count as deleted.
func Decode[S, T Object](guard *panics.Guard, stored S, decode func(S) T) (decoded T) {
	if guard.Run("decode", stored, func() { decoded = decode(stored) }) {
		return decoded
	}
	decoded = reflect.New(reflect.TypeFor[T]().Elem()).Interface().(T)
	decoded.GetObjectKind().SetGroupVersionKind(stored.GetObjectKind().GroupVersionKind())
	from, to := any(stored).(metav1.Object), any(decoded).(metav1.Object)
	to.SetNamespace(from.GetNamespace())
	to.SetName(from.GetName())
	to.SetUID(from.GetUID())
	to.SetResourceVersion(from.GetResourceVersion())
	if form, ok := any(decoded).(Invalidator); ok {
		form.Invalidate(panics.ErrRecovered)
	}
	return decoded
}
