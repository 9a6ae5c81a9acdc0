package poolstatus

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Defaulter applies the defaults of the webhook to objects that were applied while no agent
// served it. It uses the webhook's own rules, so that the two never undo each other's work.
type Defaulter[T metav1.Object] struct {
	client patcher[T]
	// missing returns the defaults that an object lacks.
	missing func(T) []admission.Operation

	mu sync.Mutex
	// skipped are the states of objects, by name, to which no defaults are applied.
	skipped map[string]state
}

// patcher is a client of the kind.
type patcher[T any] interface {
	Get(ctx context.Context, name string, o metav1.GetOptions) (T, error)
	Patch(ctx context.Context, name string, kind types.PatchType, patch []byte, o metav1.PatchOptions, subresources ...string) (T, error)
}

// state identifies a version of an object's spec, and the defaults that it lacks.
type state struct {
	uid        types.UID
	generation int64
	missing    string
}

func stateOf(object metav1.Object, missing []admission.Operation) state {
	s := state{uid: object.GetUID(), generation: object.GetGeneration()}
	for _, o := range missing {
		s.missing += o.Path + " "
	}
	return s
}

// NewDefaulter returns a Defaulter for the kind of the client.
func NewDefaulter[T metav1.Object](client patcher[T], missing func(T) []admission.Operation) *Defaulter[T] {
	return &Defaulter[T]{client: client, missing: missing, skipped: make(map[string]state)}
}

// Apply applies the missing defaults to a cached object in one guarded update, and returns the
// object as stored. An object that the schema refuses, because something else is wrong with it,
// stays as it is.
func (c *Defaulter[T]) Apply(ctx context.Context, object T) (T, error) {
	missing := c.missing(object)
	name, at := object.GetName(), stateOf(object, missing)
	if len(missing) == 0 || c.skips(name, at) {
		return object, nil
	}
	// The cache may be behind.
	is, err := c.client.Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return object, fmt.Errorf("apply the defaults of %s: %w", name, reconcile.WriteError(err))
	}
	if missing = c.missing(is); len(missing) == 0 {
		c.skip(name, at)
		return object, nil
	}
	guard := admission.Operation{Op: "add", Path: "/metadata/resourceVersion", Value: is.GetResourceVersion()}
	patch, err := json.Marshal(append(missing, guard))
	if err != nil {
		return object, fmt.Errorf("apply the defaults of %s: %w", name, err)
	}
	completed, err := c.client.Patch(ctx, name, types.JSONPatchType, patch, metav1.PatchOptions{})
	if apierrors.IsInvalid(err) {
		c.skip(name, at)
		return object, nil
	}
	if err != nil {
		return object, fmt.Errorf("apply the defaults of %s: %w", name, reconcile.WriteError(err))
	}
	return completed, nil
}

func (c *Defaulter[T]) skips(name string, s state) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.skipped[name] == s
}

func (c *Defaulter[T]) skip(name string, s state) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.skipped[name] = s
}

// forget drops what is known of an object that is gone.
func (c *Defaulter[T]) forget(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.skipped, name)
}

// missing returns the defaults that a pool lacks. A pool of the routed network says from then on that it is routed,
// and nodes have routes to its free addresses before the next pod starts.
func (r *reconciler) missing(pool *v2beta1.SpiderIPPool) []admission.Operation {
	missing := admission.DefaultPool(pool)
	addrs, err := r.addresses(pool)
	_, said := pool.Annotations[v1alpha1.RoutedAnnotation]
	if err != nil || said || pool.DeletionTimestamp != nil || !r.isRouted(addrs) {
		return missing
	}
	for _, e := range r.Endpoints.By(reconcile.IndexPool, pool.Name) {
		for _, c := range e.Claims {
			if b, ok := r.Blocks.Get(lease.Name(lease.BlockOf(c.Addr))); c.Pool == pool.Name && (!ok || !b.Routed.Has(lease.Offset(c.Addr))) {
				return missing // another network uses the pool, too
			}
		}
	}
	return append(missing, admission.MarkRouted(pool))
}

// reservedChanged queues a SpiderReservedIP for its defaults, and all pools, because pods do
// not get its addresses.
func (r *reconciler) reservedChanged(_, is *v2beta1.SpiderReservedIP) {
	r.enqueueAll()
	r.reservations.Add(is.Name)
}

func (r *reconciler) reservedGone(was *v2beta1.SpiderReservedIP) {
	r.reservedDefaults.forget(was.Name)
	r.enqueueAll()
}

func (r *reconciler) reconcileReserved(ctx context.Context, name string) (again bool, err error) {
	if reserved, ok := r.reserved.Get(name); ok {
		_, err = r.reservedDefaults.Apply(ctx, reserved)
	}
	return false, err
}
