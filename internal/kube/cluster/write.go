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

// WriteNonceAnnotation gets a new random value with each write of a block or an endpoint, so that every write
// changes the resourceVersion.
const WriteNonceAnnotation = "holdfast.dev/write"

func newWriteNonceAnnotation() map[string]string {
	return map[string]string{WriteNonceAnnotation: strconv.FormatUint(rand.Uint64(), 36)}
}

// These durations control the retries of a write after an HTTP 429. The first delay is at least the one
// second that Retry-After asks for, even after the jitter of 50%. The delays double up to maxThrottleDelay.
// The write fails after throttleTimeout, which does not exceed the time that a container runtime waits for a
// CNI ADD.
const (
	initialThrottleDelay = 2 * time.Second
	maxThrottleDelay     = 8 * time.Second
	throttleTimeout      = 30 * time.Second
)

// retryThrottled sends a write, and retries while the API server answers 429, which means that API Priority
// and Fairness (KEP-1040) rejected the write unprocessed. Retrying delays a pod less than failing its sandbox
// would. retryThrottled returns the error of the last attempt, even if ctx ends.
func retryThrottled(ctx context.Context, send func() error) error {
	pauses := backoff.NewExponentialBackOff(backoff.WithInitialInterval(initialThrottleDelay), backoff.WithMultiplier(2),
		backoff.WithMaxInterval(maxThrottleDelay), backoff.WithMaxElapsedTime(throttleTimeout))
	var last error
	_ = backoff.Retry(func() error {
		if last = send(); apierrors.IsTooManyRequests(last) {
			return last
		}
		return nil
	}, backoff.WithContext(pauses, ctx))
	return last
}

// objectClient reads and writes one named object on the API server.
type objectClient struct {
	client      rest.Interface
	resource    string
	namespace   string // The namespace is empty for a cluster-scoped kind.
	name        string
	description string // The description names the object in error messages.
}

// request addresses a request to the object's kind and namespace.
func (o objectClient) request(r *rest.Request) *rest.Request {
	return r.NamespaceIfScoped(o.namespace, o.namespace != "").Resource(o.resource)
}

// read is a quorum read: for a request without a resourceVersion, the API server asks etcd.
func (o objectClient) read(ctx context.Context, into runtime.Object) error {
	err := o.request(o.client.Get()).Name(o.name).Do(ctx).Into(into)
	return wrapReadError(err, o.description, o.name)
}

// create fails if the object exists.
func (o objectClient) create(ctx context.Context, from, into runtime.Object) error {
	err := retryThrottled(ctx, func() error {
		return o.request(o.client.Post()).Body(from).MaxRetries(0).Do(ctx).Into(into)
	})
	return wrapWriteError(err, verbCreate, o.description, o.name)
}

// mergePatch is a JSON merge patch of an object: null removes a value, a list replaces a list, and omitted
// fields are unchanged.
type mergePatch struct {
	Metadata patchMeta `json:"metadata"`
	Spec     any       `json:"spec,omitempty"`
	Status   any       `json:"status,omitempty"`
}

type patchMeta struct {
	ResourceVersion string             `json:"resourceVersion"`
	Labels          map[string]*string `json:"labels,omitempty"`
	Annotations     map[string]string  `json:"annotations"`
	// OwnerReferences leaves the object's owners unchanged if it is nil, and removes them if it is an empty
	// list.
	OwnerReferences *[]metav1.OwnerReference `json:"ownerReferences,omitempty"`
	// ManagedFields is one empty entry, which makes the API server stop tracking who wrote each field. The
	// tracking data would be larger than the object. It is nil if tracksFields is set.
	ManagedFields []struct{} `json:"managedFields,omitempty"`
	// tracksFields is set for an object that users may apply. Without the tracking, kubectl's change from
	// client-side to server-side apply would take over all fields, and remove the ones that the manifest lacks.
	tracksFields bool
}

// update applies the patch if the object still has the patch's resourceVersion.
func (o objectClient) update(ctx context.Context, p mergePatch, into runtime.Object) error {
	if !p.Metadata.tracksFields {
		p.Metadata.ManagedFields = make([]struct{}, 1)
	}
	body, err := json.Marshal(p)
	if err != nil {
		return fmt.Errorf("update %s: %w", o.description, err)
	}
	err = retryThrottled(ctx, func() error {
		return o.request(o.client.Patch(types.MergePatchType)).Name(o.name).Body(body).MaxRetries(0).Do(ctx).Into(into)
	})
	return wrapWriteError(err, "update", o.description, o.name)
}

// remove deletes the object if it still has the given resourceVersion. The deletion does not wait for
// dependents.
func (o objectClient) remove(ctx context.Context, version string) error {
	options := &metav1.DeleteOptions{
		Preconditions:     &metav1.Preconditions{ResourceVersion: &version},
		PropagationPolicy: new(metav1.DeletePropagationBackground),
	}
	err := retryThrottled(ctx, func() error {
		return o.request(o.client.Delete()).Name(o.name).Body(options).MaxRetries(0).Do(ctx).Error()
	})
	return wrapWriteError(err, "delete", o.description, o.name)
}
