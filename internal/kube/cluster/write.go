package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/cenkalti/backoff/v4"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
)

// WriteAnnotation has a random value that each write of a block or an endpoint changes, so
// that each write changes the resourceVersion.
const WriteAnnotation = "holdfast.dev/write"

// writeMark returns [WriteAnnotation] with a new value.
func writeMark() map[string]string {
	return map[string]string{WriteAnnotation: strconv.FormatUint(rand.Uint64(), 36)}
}

// The pauses before a write is repeated after a 429. The first is at least the second that
// Retry-After asks for; they double up to maxBusyPause. After busyTimeout, which is no longer
// than a runtime waits for an ADD, the write fails.
const (
	firstBusyPause = 2 * time.Second // with 50 % jitter
	maxBusyPause   = 8 * time.Second
	busyTimeout    = 30 * time.Second
)

// retryBusy sends a write, and repeats it while the API server answers 429: priority and
// fairness (KEP-1040) rejected the write before it was processed. A pod waits less that way
// than for another sandbox. retryBusy returns the error of the last attempt, also if ctx ends.
func retryBusy(ctx context.Context, send func() error) error {
	pauses := backoff.NewExponentialBackOff(backoff.WithInitialInterval(firstBusyPause), backoff.WithMultiplier(2),
		backoff.WithMaxInterval(maxBusyPause), backoff.WithMaxElapsedTime(busyTimeout))
	var last error
	_ = backoff.Retry(func() error {
		if last = send(); apierrors.IsTooManyRequests(last) {
			return last
		}
		return nil
	}, backoff.WithContext(pauses, ctx))
	return last
}

// object is one object of a kind on the API server.
type object struct {
	client    rest.Interface
	resource  string
	namespace string // empty for a kind without
	name      string
	what      string // for messages
}

// read gets the object by a quorum read: without a resourceVersion, the API
// server asks etcd.
func (o object) read(ctx context.Context, into runtime.Object) error {
	err := o.client.Get().
		NamespaceIfScoped(o.namespace, o.namespace != "").
		Resource(o.resource).Name(o.name).
		Do(ctx).Into(into)
	if err != nil {
		return readError(err, o.what, o.name)
	}
	return nil
}

// create stores the object if it does not exist, and reads it as stored.
func (o object) create(ctx context.Context, from, into runtime.Object) error {
	err := retryBusy(ctx, func() error {
		return o.client.Post().
			NamespaceIfScoped(o.namespace, o.namespace != "").
			Resource(o.resource).
			Body(from).MaxRetries(0).
			Do(ctx).Into(into)
	})
	if err != nil {
		return createError(err, o.what)
	}
	return nil
}

// patch is a JSON merge patch of an object: null removes a value, a list replaces a list, and
// omitted fields are unchanged.
type patch struct {
	Metadata patchMeta `json:"metadata"`
	Spec     any       `json:"spec,omitempty"`
	Status   any       `json:"status,omitempty"`
}

type patchMeta struct {
	ResourceVersion string             `json:"resourceVersion"`
	Labels          map[string]*string `json:"labels,omitempty"`
	Annotations     map[string]string  `json:"annotations"`
	// OwnerReferences is left alone when nil and removed when it points to
	// nothing.
	OwnerReferences *[]metav1.OwnerReference `json:"ownerReferences,omitempty"`
	// ManagedFields is always one empty entry, which makes the API server stop tracking the writers of
	// fields. No client applies these objects, and that record is larger than the object itself.
	ManagedFields [1]struct{} `json:"managedFields"`
}

// update changes the object if it has the resourceVersion of the patch, and
// reads it as stored.
func (o object) update(ctx context.Context, p patch, into runtime.Object) error {
	body, err := json.Marshal(p)
	if err != nil {
		return fmt.Errorf("update %s: %w", o.what, err)
	}
	err = retryBusy(ctx, func() error {
		return o.client.Patch(types.MergePatchType).
			NamespaceIfScoped(o.namespace, o.namespace != "").
			Resource(o.resource).Name(o.name).
			Body(body).MaxRetries(0).
			Do(ctx).Into(into)
	})
	if err != nil {
		return changeError(err, "update", o.what, o.name)
	}
	return nil
}

// remove deletes the object if it has the resourceVersion. The deletion does not wait for
// dependents.
func (o object) remove(ctx context.Context, version string) error {
	background := metav1.DeletePropagationBackground
	err := retryBusy(ctx, func() error {
		return o.client.Delete().
			NamespaceIfScoped(o.namespace, o.namespace != "").
			Resource(o.resource).Name(o.name).
			Body(&metav1.DeleteOptions{
				Preconditions:     &metav1.Preconditions{ResourceVersion: &version},
				PropagationPolicy: &background,
			}).MaxRetries(0).
			Do(ctx).Error()
	})
	if err != nil {
		return changeError(err, "delete", o.what, o.name)
	}
	return nil
}
