// Package watch keeps the names that earlier releases exported for typed informers.
//
// Deprecated: the code is in internal/kube/watch.
package watch

import (
	"context"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// Deprecated: these types are internal to Holdfast.
type (
	Client[L runtime.Object] = watch.Client[L]
	Feed[T Object]           = watch.Feed[T]
	Informer[T Object]       = watch.Informer[T]
	Object                   = watch.Object
	Options[T Object]        = watch.Options[T]
)

// Deprecated: Follow is internal to Holdfast.
func Follow[T Object, L runtime.Object](ctx context.Context, client Client[L], example T, feed Feed[T]) {
	watch.StreamToFeed[T, L](ctx, client, example, feed)
}

// Deprecated: New is internal to Holdfast.
func New[T Object, L runtime.Object](client Client[L], example T, o Options[T]) Informer[T] {
	return watch.New[T, L](client, example, o)
}

// Deprecated: NewDecoded is internal to Holdfast.
func NewDecoded[S, T Object, L runtime.Object](client Client[L], example S, decode func(S) T, o Options[T]) Informer[T] {
	return watch.NewDecodingInformer[S, T, L](client, example, decode, o)
}

// Deprecated: Synced is internal to Holdfast.
func Synced(ctx context.Context, of ...interface{ HasSyncedChecker() cache.DoneChecker }) bool {
	return watch.WaitForCacheSync(ctx, of...)
}
