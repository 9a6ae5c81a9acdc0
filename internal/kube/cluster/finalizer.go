package cluster

import (
	"context"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// IsBlockedBySpiderpoolFinalizer reports whether Spiderpool's finalizer blocks the deletion of a
// SpiderEndpoint. Spiderpool uses the finalizer to release the addresses before the object disappears.
// Holdfast sets no finalizer, because it releases addresses independently of the object's deletion.
func IsBlockedBySpiderpoolFinalizer(e *v2beta1.SpiderEndpoint) bool {
	return e.DeletionTimestamp != nil && slices.Contains(e.Finalizers, v2beta1.Finalizer)
}

// FinalizeEndpoint removes Spiderpool's finalizer, and no other, from an endpoint that is being deleted. It
// fails if the endpoint has changed since it was read. It reports whether the endpoint is gone.
func (c *Client) FinalizeEndpoint(ctx context.Context, e *v2beta1.SpiderEndpoint) (gone bool, err error) {
	if !IsBlockedBySpiderpoolFinalizer(e) {
		return false, nil
	}
	others := slices.DeleteFunc(slices.Clone(e.Finalizers), func(f string) bool { return f == v2beta1.Finalizer })
	_, err = kube.PatchField(ctx, c.crdClients.Endpoints(e.Namespace), e, "metadata.finalizers", others)
	if err != nil && !apierrors.IsNotFound(err) {
		return false, wrapUpdateOrDeleteError(err, "remove Spiderpool's finalizer of", "endpoint "+e.Namespace+"/"+e.Name, e.Name)
	}
	return err != nil || len(others) == 0, nil
}
