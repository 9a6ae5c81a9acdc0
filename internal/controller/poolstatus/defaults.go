package poolstatus

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// Defaulter applies the webhook's defaults to objects that were stored while the webhook was unreachable. It
// uses the webhook's own rules, so that the two never undo each other's work.
type Defaulter[T metav1.Object] struct {
	client patcher[T]
	// missingDefaults returns the JSON Patch with the defaults that an object lacks.
	missingDefaults func(T) []admission.Operation
	// attemptsToSkip holds the last [defaultingAttempt] for each object, by name, if the patch was unnecessary or
	// rejected. The same version of the object is not patched again.
	attemptsToSkip sync.Map
}

// patcher fetches and patches objects of type T.
type patcher[T any] interface {
	kube.Patcher[T]
	Get(ctx context.Context, name string, o metav1.GetOptions) (T, error)
}

// defaultingAttempt identifies one attempt to apply defaults.
type defaultingAttempt struct {
	uid          types.UID
	generation   int64
	missingPaths string
}

// NewDefaulter returns a Defaulter that patches objects through the client.
func NewDefaulter[T metav1.Object](client patcher[T], missing func(T) []admission.Operation) *Defaulter[T] {
	return &Defaulter[T]{client: client, missingDefaults: missing}
}

// Apply applies the missing defaults to a cached object in one conditional update, and returns the stored
// object. If the schema rejects the update because of some other error in the object, the object stays
// unchanged.
func (c *Defaulter[T]) Apply(ctx context.Context, object T) (T, error) {
	missing := c.missingDefaults(object)
	name, attempt := object.GetName(), defaultingAttempt{uid: object.GetUID(), generation: object.GetGeneration()}
	for _, o := range missing {
		attempt.missingPaths += o.Path + " "
	}
	if skipped, _ := c.attemptsToSkip.Load(name); len(missing) == 0 || skipped == attempt {
		return object, nil
	}
	// The object is fetched again, because the cached copy may be stale.
	is, err := c.client.Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return object, fmt.Errorf("apply the defaults of %s: %w", name, reconcile.WrapIfWriteConflict(err))
	}
	if missing = c.missingDefaults(is); len(missing) == 0 {
		c.attemptsToSkip.Store(name, attempt)
		return object, nil
	}
	guard := admission.Operation{Op: "add", Path: "/metadata/resourceVersion", Value: is.GetResourceVersion()}
	patch, err := json.Marshal(append(missing, guard))
	if err != nil {
		return object, fmt.Errorf("apply the defaults of %s: %w", name, err)
	}
	completed, err := c.client.Patch(ctx, name, types.JSONPatchType, patch, metav1.PatchOptions{})
	if apierrors.IsInvalid(err) {
		c.attemptsToSkip.Store(name, attempt)
		return object, nil
	}
	if err != nil {
		return object, fmt.Errorf("apply the defaults of %s: %w", name, reconcile.WrapIfWriteConflict(err))
	}
	return completed, nil
}

// reservedIPChanged queues the pools whose addresses a SpiderReservedIP concerns.
func (r *reconciler) reservedIPChanged(was, is *v2beta1.SpiderReservedIP) {
	r.enqueuePoolsOfReservation(was)
	r.enqueuePoolsOfReservation(is)
}

func (r *reconciler) enqueuePoolsOfReservation(reserved *v2beta1.SpiderReservedIP) {
	for _, pool := range r.Pools.Overlapping(reconcile.ReservedNetworks(reserved)...) {
		r.enqueue(pool.Name)
	}
}

// DefaultReservations is the duty that applies the defaults that SpiderReservedIPs lack.
func DefaultReservations(ctx context.Context, t reconcile.Term) reconcile.Duty {
	queue := reconcile.NewQueue[string](ctx, "reservations")
	defaults := NewDefaulter(t.Cluster.Kinds().ReservedIPs(), admission.ReservedIPDefaultsPatch)
	return reconcile.Duty{
		Begin: func() error {
			return t.ReservedIPs.On(
				func(_, is *v2beta1.SpiderReservedIP) { queue.Add(is.Name) },
				func(was *v2beta1.SpiderReservedIP) { defaults.attemptsToSkip.Delete(was.Name) })
		},
		Work: queue.Workers(1, t.Log, func(ctx context.Context, name string) (again bool, err error) {
			if reserved, ok := t.ReservedIPs.Get(name); ok {
				_, err = defaults.Apply(ctx, reserved)
			}
			return false, err
		}),
	}
}
