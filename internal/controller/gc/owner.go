package gc

import (
	"context"
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// A pod whose owner is not a StatefulSet keeps its addresses as long as its endpoint exists. The endpoint has
// an owner reference, so Kubernetes' garbage collector deletes it with the owner. This file fetches only the
// owners that list or count their pods, to find out whether an owner has dropped a pod. A missing owner
// releases no address here: that decision is left to Kubernetes' garbage collector.

// NewWantedPodsLookup returns a function for [Collector.Owner]. The function fetches the owner of a
// SpiderEndpoint and returns the pods that the owner wants. It fetches only the kinds that the rules name.
// The client may belong to any API group.
func NewWantedPodsLookup(client rest.Interface, rules identity.AddressKeepingRules) func(ctx context.Context, namespace string, owner lease.Reference) (identity.WantedPods, error) {
	return func(ctx context.Context, namespace string, owner lease.Reference) (identity.WantedPods, error) {
		kind, counts := rules.OwnerKindListingPods(owner)
		if !counts || len(rest.IsValidPathSegmentName(owner.Name)) > 0 { // No object can have an invalid name.
			return identity.WantedPods{}, nil
		}
		root := "/apis"
		if !strings.Contains(kind.APIVersion, "/") {
			root = "/api"
		}
		object, err := client.Get().AbsPath(root, kind.APIVersion).Namespace(namespace).Resource(kind.Resource).Name(owner.Name).
			SetHeader("Accept", "application/json").Do(ctx).Raw()
		if apierrors.IsNotFound(err) {
			return identity.WantedPods{}, nil
		}
		if err != nil {
			return identity.WantedPods{}, err
		}
		return kind.ParseWantedPods(object)
	}
}

// lookUpCustomOwners handles the pods that no StatefulSet has or will create. It records whether
// the owner of the SpiderEndpoint still wants the pod. It fetches each owner once.
func (c *Collector) lookUpCustomOwners(ctx context.Context, lookups []*pinOwnerLookup) {
	type owner struct {
		namespace string
		lease.Reference
	}
	members := map[owner]identity.WantedPods{}
	errs := map[owner]error{}
	for _, l := range lookups {
		if l.IsWanted(l.owner.Name) || l.owner.Kind != lease.HolderPodName || l.err != nil || !keep.HasOwner(l.Endpoint) {
			continue
		}
		of := owner{l.owner.Namespace, l.Endpoint.EndsWith}
		if _, known := members[of]; !known && c.Owner != nil {
			members[of], errs[of] = c.Owner(ctx, l.owner.Namespace, of.Reference)
		}
		if errs[of] != nil {
			l.err = fmt.Errorf("read %s %s/%s: %w", of.Kind, l.owner.Namespace, of.Name, errs[of])
		}
		l.OwnerWants = members[of].Wants(l.owner.Name)
	}
}

// ownerListsPods reports whether the pod named by id has an owner that states its pods, by a list of names or
// a replica count. No informer watches such owners.
func (r *reconciler) ownerListsPods(id lease.Identity) bool {
	e, ok := r.Endpoints.Get(id.Namespace + "/" + id.Pod)
	if !ok || id.Holder().Kind != lease.HolderPodName {
		return false
	}
	_, counts := r.identityRules.OwnerKindListingPods(e.Record.EndsWith)
	return counts
}

// enqueueIfOwnerUnwatched queues an IPBlock if no informer watches the owner of one of its pins. Such owners
// are virtual machines, and custom resources that list or count their pods. If name is not empty, only the
// pins of that namespace/name count.
//
// These owners are looked up when a controller becomes the leader, and at each resync. They are also looked
// up when an agent writes the pod's SpiderEndpoint, as it does after the pod has ended.
func (r *reconciler) enqueueIfOwnerUnwatched(b *ipblock.Object, name string) {
	for _, p := range b.Block.Pins {
		unwatched := p.Holder().IsObject() || r.ownerListsPods(p.Identity)
		selected := name == "" || p.Identity.Namespace+"/"+p.Identity.Pod == name
		if unwatched && selected {
			r.queue.AddAfter(checkBlock{name: b.Name}, unneededAddressCheckDelay)
		}
	}
}
