package admission

import (
	"context"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/holdfast-ipam/holdfast/internal/base/panics"
)

const (
	// watchedObjectLifetime is how long an object stays cached if it does not change.
	watchedObjectLifetime = 10 * time.Minute
	// watchedObjectReadTimeout limits the read that fills a cache entry. Later pods need not wait for a read
	// that hangs.
	watchedObjectReadTimeout = 5 * time.Second
	// maxWatchedObjects limits the watches of one cache. Further objects are read for each pod.
	maxWatchedObjects = 1000
)

// watchedObjects caches those objects of a kind that pods have asked for recently, so that its memory does not
// follow the size of the cluster. Each cached object has a watch of its own, whose first event evicts it.
type watchedObjects[T any] struct {
	// read lists the one object that the options select. It returns nil if the object does not exist, and the
	// resourceVersion of the list. That is empty for an object that is too large to stay cached.
	read  func(ctx context.Context, namespace string, o metav1.ListOptions) (object *T, resourceVersion string, err error)
	watch func(ctx context.Context, namespace string, o metav1.ListOptions) (watch.Interface, error)

	mu      sync.Mutex
	entries map[objectKey]*watchedObject[T]
}

type objectKey struct{ namespace, name string }

// watchedObject is an entry of [watchedObjects]. Its other fields are valid once isRead is closed.
type watchedObject[T any] struct {
	isRead chan struct{}
	object *T
	err    error
}

// get returns an object, or nil if it does not exist. Concurrent calls share one request. If the object has to
// be read, get sends a function to background, whose receiver must run it.
func (w *watchedObjects[T]) get(ctx context.Context, key objectKey, background chan<- func(context.Context)) (*T, error) {
	w.mu.Lock()
	entry, cached := w.entries[key]
	if !cached {
		if w.entries == nil {
			w.entries = map[objectKey]*watchedObject[T]{}
		}
		entry = &watchedObject[T]{isRead: make(chan struct{})}
		hasRoom := len(w.entries) < maxWatchedObjects
		select {
		case background <- func(ctx context.Context) { w.fillUntilChanged(ctx, key, entry, hasRoom) }:
			w.entries[key] = entry
		case <-ctx.Done():
		}
	}
	w.mu.Unlock()
	select {
	case <-entry.isRead:
		return entry.object, entry.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// fillUntilChanged reads an object into its entry, and removes the entry when the object changes. A missing
// object is not watched, because a pod can name any number of them.
func (w *watchedObjects[T]) fillUntilChanged(ctx context.Context, key objectKey, entry *watchedObject[T], mayWatch bool) {
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.entries, key)
	}()
	var options metav1.ListOptions
	SelectByObjectName(key.name)(&options)
	reading, cancel := context.WithTimeout(ctx, watchedObjectReadTimeout)
	entry.err = panics.AsError(ctx, "read for the webhook", key, func() (err error) {
		entry.object, options.ResourceVersion, err = w.read(reading, key.namespace, options)
		return err
	})()
	cancel()
	close(entry.isRead)
	if entry.object == nil || options.ResourceVersion == "" || !mayWatch {
		return
	}
	ctx, cancel = context.WithTimeout(ctx, watchedObjectLifetime)
	defer cancel()
	changes, err := w.watch(ctx, key.namespace, options)
	if err != nil {
		return // The next pod reads the object again.
	}
	defer changes.Stop()
	select {
	case <-changes.ResultChan():
	case <-ctx.Done():
	}
}
