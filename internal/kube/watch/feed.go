package watch

import (
	"context"
	"reflect"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/internal/base/panics"
)

// Feed holds the callbacks through which [StreamToFeed] delivers all objects of a kind without caching them. It
// suits a program that needs only a small part of each of many objects.
type Feed[T Object] struct {
	// Narrow adds a selector to the options of lists and watches.
	Narrow func(*metav1.ListOptions)
	// Replace receives the full list of objects, at the start and whenever events may have been missed.
	Replace func(all []T)
	// Put receives an object that is new or has changed. Remove receives the last state of an object that was
	// deleted, or that Narrow no longer selects.
	Put, Remove func(T)
	// Slim drops unneeded fields of each object while the full list is being collected. It must keep the
	// name.
	Slim func(T)
}

// StreamToFeed lists and watches the client's objects until ctx ends, and passes them to the callbacks in
// feed. The callbacks never run concurrently. example is an empty object of the kind.
func StreamToFeed[T Object, L runtime.Object](ctx context.Context, client Client[L], example T, feed Feed[T]) {
	store := feedStore[T]{feed, panics.GuardOf(ctx)}
	cache.NewReflectorWithOptions(newListWatch(client, feed.Narrow, store.Transformer()), example, store, cache.ReflectorOptions{}).RunWithContext(ctx)
}

// feedStore is a reflector's store that forwards every change to a [Feed] and stores nothing.
type feedStore[T Object] struct {
	feed  Feed[T]
	guard *panics.Guard
}

var _ cache.TransformingStore = feedStore[*metav1.PartialObjectMetadata]{}

// Add implements [cache.ReflectorStore], as do Update, Delete, Replace and Resync.
func (f feedStore[T]) Add(object any) error    { return f.deliver(object, f.feed.Put) }
func (f feedStore[T]) Update(object any) error { return f.deliver(object, f.feed.Put) }
func (f feedStore[T]) Delete(object any) error { return f.deliver(object, f.feed.Remove) }

func (f feedStore[T]) deliver(object any, handle func(T)) error {
	if t, ok := object.(T); ok {
		f.guard.Run("handle a change", t, func() { handle(t) })
	}
	return nil
}

func (f feedStore[T]) Replace(objects []any, _ string) error {
	all := ofType[T](objects)
	if !f.guard.Run("handle a list", reflect.TypeFor[T](), func() { f.feed.Replace(all) }) {
		return panics.ErrRecovered // The reflector lists again.
	}
	return nil
}

func (f feedStore[T]) Resync() error { return nil }

// Transformer implements [cache.TransformingStore] by applying the feed's Slim to each object.
func (f feedStore[T]) Transformer() cache.TransformFunc {
	return func(object any) (any, error) {
		if t, ok := object.(T); ok {
			f.guard.Run("slim", t, func() { f.feed.Slim(t) })
		}
		return object, nil
	}
}
