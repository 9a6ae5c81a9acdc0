package cluster

import (
	"context"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

func (c *Client) endpoint(namespace, name string) object {
	return object{
		client:    c.kinds.Endpoints(namespace).GetClient(),
		resource:  "spiderendpoints",
		namespace: namespace,
		name:      name,
		what:      "endpoint " + namespace + "/" + name,
	}
}

// Endpoint is a method of [lease.Cluster]. If only Spiderpool's finalizer holds a deleted
// endpoint, Endpoint removes it, so that a pod that starts can have an endpoint of this name.
func (c *Client) Endpoint(ctx context.Context, namespace, pod string) (lease.Endpoint, error) {
	o := c.endpoint(namespace, pod)
	var stored v2beta1.SpiderEndpoint
	if err := o.read(ctx, &stored); err != nil {
		return lease.Endpoint{}, err
	}
	if gone, err := c.FinalizeEndpoint(ctx, &stored); err != nil {
		return lease.Endpoint{}, err
	} else if gone {
		return lease.Endpoint{}, fmt.Errorf("read %s: %w: it was being deleted", o.what, lease.ErrNotFound)
	}
	return FromSpiderEndpoint(&stored)
}

// FromSpiderEndpoint decodes a SpiderEndpoint. It returns an error if the endpoint is
// invalid or being deleted.
func FromSpiderEndpoint(stored *v2beta1.SpiderEndpoint) (lease.Endpoint, error) {
	what := "endpoint " + stored.Namespace + "/" + stored.Name
	if stored.DeletionTimestamp != nil {
		return lease.Endpoint{}, errDeleting(what, "spiderendpoint", stored)
	}
	e := lease.Endpoint{
		Namespace: stored.Namespace,
		Pod:       stored.Name,
		Version:   stored.ResourceVersion,
		PodUID:    stored.Status.Current.UID,
		Node:      stored.Status.Current.Node,
		OwnerKind: stored.Status.OwnerControllerType,
		OwnerName: stored.Status.OwnerControllerName,

		RetainedAfter: identity.RetentionNoteOf(stored).After,
	}
	e.Sticky, e.EndsWith = decodeOwners(stored.OwnerReferences)
	for i, ifc := range stored.Status.Current.IPs {
		addrs, err := decodeInterface(ifc)
		if err != nil {
			return lease.Endpoint{}, fmt.Errorf("%s: status.current.ips[%d]: %w", what, i, err)
		}
		e.Addresses = append(e.Addresses, addrs...)
	}
	return e, nil
}

// decodeOwners returns whether an endpoint outlives its pod, and the object that owns it then.
func decodeOwners(owners []metav1.OwnerReference) (sticky bool, endsWith lease.Reference) {
	for _, o := range owners {
		if o.Kind == "Pod" && o.APIVersion == "v1" {
			return false, lease.Reference{}
		}
		endsWith = lease.Reference{APIVersion: o.APIVersion, Kind: o.Kind, Name: o.Name, UID: string(o.UID)}
	}
	return true, endsWith
}

// EndsWith returns the object with which an endpoint ends that outlives its pod, the zero value for
// none.
//
// Deprecated: [FromSpiderEndpoint] returns it too.
func EndsWith(stored *v2beta1.SpiderEndpoint) lease.Reference {
	_, endsWith := decodeOwners(stored.OwnerReferences)
	return endsWith
}

// encodeOwners returns the owner references of an endpoint: its pod, or the object with which it
// ends. None blocks the deletion of its owner, which would need the right to change that.
func encodeOwners(e *lease.Endpoint) []metav1.OwnerReference {
	owner := e.EndsWith
	if !e.Sticky {
		owner = lease.Reference{APIVersion: "v1", Kind: "Pod", Name: e.Pod, UID: e.PodUID}
	}
	if owner == (lease.Reference{}) {
		return []metav1.OwnerReference{}
	}
	return []metav1.OwnerReference{{APIVersion: owner.APIVersion, Kind: owner.Kind, Name: owner.Name, UID: types.UID(owner.UID)}}
}

// PutEndpoint is a method of [lease.Cluster]. An endpoint that is not sticky needs a PodUID:
// its pod owns it, and garbage collection deletes both. Other owner references than that and
// [lease.Endpoint.EndsWith] are lost.
func (c *Client) PutEndpoint(ctx context.Context, e lease.Endpoint) (lease.Endpoint, error) {
	status, err := encodeStatus(&e)
	if err != nil {
		return lease.Endpoint{}, fmt.Errorf("put endpoint %s/%s: %w: %w", e.Namespace, e.Pod, lease.ErrRefused, err)
	}
	owners := encodeOwners(&e)
	var stored v2beta1.SpiderEndpoint
	if e.Version == "" {
		err = c.endpoint(e.Namespace, e.Pod).create(ctx, &v2beta1.SpiderEndpoint{
			ObjectMeta: metav1.ObjectMeta{Namespace: e.Namespace, Name: e.Pod, Annotations: writeMark(), OwnerReferences: owners},
			Status:     status,
		}, &stored)
	} else {
		err = c.endpoint(e.Namespace, e.Pod).update(ctx, patch{
			Metadata: patchMeta{ResourceVersion: e.Version, Annotations: writeMark(), OwnerReferences: &owners},
			Status:   status,
		}, &stored)
	}
	if err != nil {
		return lease.Endpoint{}, err
	}
	return FromSpiderEndpoint(&stored)
}

// DeleteEndpoint is a method of [lease.Cluster].
func (c *Client) DeleteEndpoint(ctx context.Context, e lease.Endpoint) error {
	if e.Version == "" {
		return fmt.Errorf("delete endpoint %s/%s: %w: the endpoint has no version", e.Namespace, e.Pod, lease.ErrRefused)
	}
	return c.endpoint(e.Namespace, e.Pod).remove(ctx, e.Version)
}

// EndpointsOn lists the endpoints of a node's pods. The CustomResourceDefinition that
// Spiderpool installs lets no request select them. Then EndpointsOn lists those of all nodes.
func EndpointsOn(ctx context.Context, kinds *crds.Clients, node string, o metav1.ListOptions) (*v2beta1.SpiderEndpointList, error) {
	o.FieldSelector = fields.OneTermEqualSelector(v2beta1.FieldEndpointNode, node).String()
	list, err := kinds.Endpoints(metav1.NamespaceAll).List(ctx, o)
	if !apierrors.IsBadRequest(err) {
		return list, err
	}
	o.FieldSelector = ""
	if list, err = kinds.Endpoints(metav1.NamespaceAll).List(ctx, o); err != nil {
		return nil, err
	}
	list.Items = slices.DeleteFunc(list.Items, func(e v2beta1.SpiderEndpoint) bool { return e.Status.Current.Node != node })
	return list, nil
}
