package endpoints

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// RestateAll restates the endpoints of the identities that have addresses in the journal.
func (w *Writer) RestateAll(ctx context.Context) error {
	of := map[types.NamespacedName][]lease.Entry{}
	for _, e := range w.Lessee.Entries() {
		if e.Sticky && e.PoolKnown() && (e.State == lease.Assigned || e.State == lease.Retained) {
			name := types.NamespacedName{Namespace: e.Namespace, Name: e.Pod}
			of[name] = append(of[name], e)
		}
	}
	var errs []error
	for name, entries := range of {
		if err := w.restate(ctx, name, entries); err != nil {
			errs = append(errs, fmt.Errorf("endpoint %s/%s: %w", name.Namespace, name.Name, err))
		}
	}
	return errors.Join(errs...)
}

// restate makes the endpoint of an identity name the addresses of these entries. The next pod
// of the identity may start on another node, which finds them by the endpoint alone.
func (w *Writer) restate(ctx context.Context, name types.NamespacedName, entries []lease.Entry) error {
	old, err := w.View.Endpoint(ctx, name.Namespace, name.Name)
	if err != nil && cluster.IgnoreNotFound(err) != nil {
		return err
	}
	next := old
	next.Namespace, next.Pod = name.Namespace, name.Name
	next.PodUID, next.Node, next.Sticky = entries[0].Owner.PodUID, w.Node.Name, true
	if end := entries[0].EndsWith; end != (lease.Reference{}) {
		next.EndsWith = end
	}
	next.Addresses = slices.Clone(old.Addresses)
	for _, e := range entries {
		next.Addresses = slices.DeleteFunc(next.Addresses, func(a lease.EndpointAddress) bool {
			return a.Addr == e.Addr || a.SamePlace(addressOf(&e))
		})
		next.Addresses = append(next.Addresses, addressOf(&e))
	}
	if slices.Equal(addressesOf(&old), addressesOf(&next)) && old.Sticky && old.EndsWith == next.EndsWith {
		return nil
	}
	if next.OwnerKind == "" || !old.Sticky {
		next.OwnerKind, next.OwnerName = ownerOfIdentity(&entries[0])
	}
	return w.send(ctx, next)
}

// ownerOfIdentity returns the owner that the endpoint of an identity names.
func ownerOfIdentity(e *lease.Entry) (kind, name string) {
	switch {
	case e.Kind != "":
		return e.Kind, e.Pod
	case e.EndsWith != lease.Reference{}:
		return e.EndsWith.Kind, e.EndsWith.Name
	}
	name, _, _ = identity.SplitPodName(e.Pod)
	return "StatefulSet", name
}
