package watch

import (
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/cache"
)

// Feed passes on all objects of a kind without caching them. It is for a program that keeps little of
// many objects.
type Feed[T Object] struct {
	// Narrow adds a selector to the options of lists and watches.
	Narrow func(*metav1.ListOptions)
	// Replace gets all objects, at the beginning and whenever events may have been missed.
	Replace func(all []T)
	// Put gets an object that is new or has changed, and Remove the last state of one that is
	// gone, or that Narrow does not select any more.
	Put, Remove func(T)
	// Slim drops fields of an object that are not read, while all objects are collected. It must not
	// drop the name.
	Slim func(T)
}

// Follow passes the objects that the client lists to a feed until ctx ends, one call at a time.
// example is an empty object of the kind.
func Follow[T Object, L runtime.Object](ctx context.Context, client Client[L], example T, feed Feed[T]) {
	cache.NewReflectorWithOptions(listWatch(client, feed.Narrow), example, fed[T]{feed}, cache.ReflectorOptions{}).RunWithContext(ctx)
}

// fed is the store that a reflector fills. It stores nothing.
type fed[T Object] struct{ feed Feed[T] }

var _ cache.TransformingStore = fed[*metav1.PartialObjectMetadata]{}

// Add is a method of [cache.ReflectorStore], like the next four.
func (f fed[T]) Add(object any) error { return f.Update(object) }

func (f fed[T]) Update(object any) error {
	if t, ok := object.(T); ok {
		f.feed.Put(t)
	}
	return nil
}

func (f fed[T]) Delete(object any) error {
	if t, ok := object.(T); ok {
		f.feed.Remove(t)
	}
	return nil
}

func (f fed[T]) Replace(objects []any, _ string) error {
	all := make([]T, 0, len(objects))
	for _, object := range objects {
		if t, ok := object.(T); ok {
			all = append(all, t)
		}
	}
	f.feed.Replace(all)
	return nil
}

func (f fed[T]) Resync() error { return nil }

// Transformer is a method of [cache.TransformingStore].
func (f fed[T]) Transformer() cache.TransformFunc {
	return func(object any) (any, error) {
		if t, ok := object.(T); ok {
			f.feed.Slim(t)
		}
		return object, nil
	}
}
