// Package watch caches API objects: client-go's typed informers, made from a typed client,
// with the lookups that this project needs.
package watch

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/cenkalti/backoff/v4"
	metainternalversion "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// Client lists and watches one kind. All typed clients implement it.
type Client[L runtime.Object] interface {
	List(context.Context, metav1.ListOptions) (L, error)
	Watch(context.Context, metav1.ListOptions) (watch.Interface, error)
}

// Object is an API object that can be cached, such as *corev1.Pod.
type Object interface {
	cache.Object
	runtime.Object
	SetManagedFields([]metav1.ManagedFieldsEntry)
}

// These delays bound the exponential backoff, with jitter, between attempts to reach an API server that is
// down.
const (
	initialRetryDelay = 200 * time.Millisecond
	maxRetryDelay     = 5 * time.Second
)

// Options select which objects of a kind are cached, and which of their fields. The zero
// Options cache everything but managed fields.
type Options[T Object] struct {
	// Narrow adds a selector to the options of lists and watches.
	Narrow func(*metav1.ListOptions)
	// Slim drops the fields of an object that the program does not read. Managed fields, often half of the
	// object, are always dropped. Slim may get an object twice.
	Slim func(T)
	// Resync is how often the handlers receive each cached object again although it has not changed. A resync
	// costs no request.
	Resync time.Duration
	// Indexers define the indexes that [Informer.By] can query.
	Indexers cache.TypedIndexers[T]
	// Networks returns the networks by which [Informer.Overlapping] finds an object.
	Networks func(T) []netip.Prefix
}

// Informer is a cache of one kind. [Informer.RunWithContext] fills and updates it.
type Informer[T Object] struct {
	cache.TypedSharedIndexInformer[T]
}

// New returns a cache of the client's kind. example is an empty object of the kind.
func New[T Object, L runtime.Object](client Client[L], example T, o Options[T]) Informer[T] {
	return NewDecodingInformer(client, example, func(object T) T { return object }, o)
}

// NewDecodingInformer returns a cache that stores decode(object) for each object that the client lists.
// decode must preserve the object's name, namespace and resourceVersion. [Decode] says what is stored if it panics.
func NewDecodingInformer[S, T Object, L runtime.Object](client Client[L], example S, decode func(S) T, o Options[T]) Informer[T] {
	informer := &guardedInformer[T]{networksOf: o.Networks}
	transform := func(object any) (any, error) {
		stored, ok := object.(S)
		if !ok { // The object is already decoded.
			return object, nil
		}
		guard := informer.guard.Load()
		t := Decode(guard, stored, decode)
		t.SetManagedFields(nil)
		if o.Slim != nil {
			guard.Run("slim", t, func() { o.Slim(t) })
		}
		return t, nil
	}
	untyped := cache.NewSharedIndexInformer(newListWatch(client, o.Narrow, transform), example, o.Resync, cache.Indexers{})
	informer.TypedSharedIndexInformer = cache.NewTypedSharedIndexInformer[T](untyped)
	_ = informer.AddTypedIndexers(o.Indexers) // A new informer has no index whose name could conflict.
	_ = untyped.SetTransform(transform)       // This fails only if the informer is already running.
	if o.Networks != nil {
		_ = informer.AddTypedIndexers(cache.TypedIndexers[T]{networkIndex: func(object T) ([]string, error) {
			return cellKeys(o.Networks(object), atCell, belowCell), nil
		}})
	}
	return Informer[T]{informer}
}

// newListWatch returns a ListWatch for the objects that narrow selects. A nil narrow selects all objects. A list
// is transformed page by page, so that the whole objects are never in memory together. transform must not fail.
func newListWatch[L runtime.Object](client Client[L], narrow func(*metav1.ListOptions), transform cache.TransformFunc) *cache.ListWatch {
	if narrow == nil {
		narrow = func(*metav1.ListOptions) {}
	}
	return &cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, lo metav1.ListOptions) (runtime.Object, error) {
			narrow(&lo)
			return retryDialErrors(ctx, func() (all *metainternalversion.List, err error) {
				all = &metainternalversion.List{}
				all.ResourceVersion, err = bounded.List(ctx, client.List, lo, func(stored runtime.Object) bool {
					kept, _ := transform(stored)
					all.Items = append(all.Items, kept.(runtime.Object))
					return true
				})
				return all, err
			})
		},
		WatchFuncWithContext: func(ctx context.Context, lo metav1.ListOptions) (watch.Interface, error) {
			narrow(&lo)
			return retryDialErrors(ctx, func() (watch.Interface, error) { return client.Watch(ctx, lo) })
		},
	}
}

// retryDialErrors repeats a request until a connection to the API server succeeds. An informer's own backoff
// grows to a minute, which suits an overloaded server, but would leave the node's caches stale for a minute
// after an outage.
func retryDialErrors[R any](ctx context.Context, request func() (R, error)) (R, error) {
	pauses := backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(initialRetryDelay), backoff.WithMaxInterval(maxRetryDelay), backoff.WithMaxElapsedTime(0))
	return backoff.RetryWithData(func() (R, error) {
		r, err := request()
		if dial, ok := errors.AsType[*net.OpError](err); ok && dial.Op == "dial" {
			return r, err
		}
		return r, backoff.Permanent(err) // A nil error stays nil.
	}, backoff.WithContext(pauses, ctx))
}

// Get returns the cached object with the given key. The key is namespace/name, or only the name for a
// cluster-scoped kind.
func (i Informer[T]) Get(key string) (object T, ok bool) {
	found, exists, err := i.GetStore().GetByKey(key)
	if err != nil || !exists {
		return object, false
	}
	object, ok = found.(T)
	return object, ok
}

// All returns the cached objects, in any order.
func (i Informer[T]) All() []T { return ofType[T](i.GetStore().List()) }

func ofType[T Object](objects []any) []T {
	all := make([]T, 0, len(objects))
	for _, object := range objects {
		if t, ok := object.(T); ok {
			all = append(all, t)
		}
	}
	return all
}

// By returns the cached objects that match key in the named index.
func (i Informer[T]) By(index, key string) []T {
	// The only possible error is an unknown index name.
	found, _ := i.GetTypedIndexer().ByTypedIndex(index, key)
	return found
}

// On registers event handlers. The handler changed is called for each object that is already cached, and
// whenever an object is added or updated. Its parameter was is the zero T for an added object. The handler
// gone, which may be nil, receives the last known state of a deleted object. The calls are serialized, and end
// when the informer stops.
func (i Informer[T]) On(changed func(was, is T), gone func(was T)) error {
	return i.addHandlers(true, changed, gone)
}

// OnChange is [Informer.On] without the calls for the objects that are already cached. It is for a caller that has
// waited for the cache, and looks at everything once anyway.
func (i Informer[T]) OnChange(changed func(was, is T), gone func(was T)) error {
	return i.addHandlers(false, changed, gone)
}

func (i Informer[T]) addHandlers(wantsCached bool, changed func(was, is T), gone func(was T)) error {
	_, err := i.AddTypedEventHandler(cache.TypedResourceEventHandlerDetailedFuncs[T]{
		AddFunc: func(is T, wasCached bool) {
			if wantsCached || !wasCached {
				i.callHandler(is, func() { changed(*new(T), is) })
			}
		},
		UpdateFunc: func(was, is T) { i.callHandler(is, func() { changed(was, is) }) },
		DeleteFunc: func(d cache.DeletedObject[T]) {
			if gone != nil && d.OptionalObj != *new(T) {
				i.callHandler(d.OptionalObj, func() { gone(d.OptionalObj) })
			}
		},
	})
	if err != nil && !i.IsStopped() {
		return fmt.Errorf("watch: %w", err)
	}
	return nil
}

// Cache is an [Informer] of any kind.
type Cache = interface{ HasSyncedChecker() cache.DoneChecker }

// WaitForCacheSync waits until all caches have completed their initial list. It returns false if ctx ends first.
func WaitForCacheSync(ctx context.Context, informers ...Cache) bool {
	for _, i := range informers {
		select {
		case <-ctx.Done():
			return false
		case <-i.HasSyncedChecker().Done():
		}
	}
	return true
}
