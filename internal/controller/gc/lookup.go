package gc

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// ownerOf returns the holder of a pin without its interface.
func ownerOf(p lease.Pin) lease.Holder {
	h := p.Holder()
	h.Interface = ""
	return h
}

// pinOwnerLookup has the facts about the pod name or virtual machine that an address is pinned to, or an error.
type pinOwnerLookup struct {
	owner lease.Holder
	keep.Facts
	err error
}

// lookUpPinOwners looks up the pod name or virtual machine of each pin. It reads all pods first, and only then
// whether their owners still want them.
//
// The order matters for a pod that ends while its StatefulSet is scaled up again. In the opposite order, the
// pod would be unwanted at the first read and gone at the second. It would lose an address that is still
// needed. A pod that is created between the reads is safe too: its agent clears the pin's releasing mark
// before the address is used, so the removal fails.
func (c *Collector) lookUpPinOwners(ctx context.Context, pins []lease.Pin) []*pinOwnerLookup {
	var found []*pinOwnerLookup
	for _, p := range pins {
		of := ownerOf(p)
		if !slices.ContainsFunc(found, func(l *pinOwnerLookup) bool { return l.owner == of }) {
			found = append(found, c.lookUpPod(ctx, of, pins))
		}
	}
	c.lookUpStatefulSets(ctx, found)
	c.lookUpEndpoints(ctx, found)
	c.lookUpCustomOwners(ctx, found)
	return found
}

// NewPodLookup returns a function for [Collector.Pod].
func NewPodLookup(c *cluster.Client, rules identity.AddressKeepingRules) func(ctx context.Context, namespace, name string) (*keep.Pod, error) {
	return func(ctx context.Context, namespace, name string) (*keep.Pod, error) {
		pod, err := c.Pod(ctx, namespace, name)
		if err != nil {
			return nil, err
		}
		return keep.PodOf(pod, rules), nil
	}
}

// lookUpPod fetches the pod with the name that addresses are pinned to. If they are pinned to a virtual
// machine, it looks up the machine and its pods instead.
func (c *Collector) lookUpPod(ctx context.Context, owner lease.Holder, pins []lease.Pin) *pinOwnerLookup {
	l := &pinOwnerLookup{owner: owner}
	if owner.Kind != lease.HolderPodName {
		ownPins := slices.DeleteFunc(slices.Clone(pins), func(p lease.Pin) bool { return ownerOf(p) != owner })
		l.Facts, l.err = c.lookUpObject(ctx, owner, ownPins)
		return l
	}
	l.Pod, l.err = c.fetchPod(ctx, owner.Namespace, owner.Name)
	return l
}

// lookUpStatefulSets adds the StatefulSet to each lookup of a name with an ordinal. It reads each StatefulSet once.
func (c *Collector) lookUpStatefulSets(ctx context.Context, lookups []*pinOwnerLookup) {
	type key struct{ namespace, name string }
	sets := map[key]keep.StatefulSet{}
	errs := map[key]error{}
	for _, l := range lookups {
		name, _, ok := identity.SplitStatefulSetPodName(l.owner.Name)
		if !ok || c.Stateless || l.owner.Kind != lease.HolderPodName || l.err != nil {
			continue
		}
		of := key{l.owner.Namespace, name}
		if _, known := sets[of]; !known {
			sets[of], errs[of] = c.StatefulSet(ctx, of.namespace, of.name)
		}
		l.Set = new(sets[of])
		if err := cluster.IgnoreNotFound(errs[of]); err != nil {
			l.err = fmt.Errorf("read StatefulSet %s/%s: %w", of.namespace, of.name, err)
		}
	}
}

// lookUpEndpoints adds the SpiderEndpoint to each lookup that has none yet. Where a pod is starting, it then drops the
// unpinned addresses from that copy, because they replace no other address. It reads each IPBlock once.
func (c *Collector) lookUpEndpoints(ctx context.Context, lookups []*pinOwnerLookup) {
	for _, l := range lookups {
		if l.Endpoint != nil || l.err != nil {
			continue
		}
		e, err := c.Cluster.Endpoint(ctx, l.owner.Namespace, l.owner.Name)
		switch {
		case err == nil:
			l.Endpoint = &e
		case !errors.Is(err, lease.ErrNotFound):
			l.err = fmt.Errorf("read endpoint %s/%s: %w", l.owner.Namespace, l.owner.Name, err)
		}
	}
	blocks := map[string]lease.Block{}
	for _, l := range lookups {
		if l.Endpoint != nil && l.Pod != nil && !l.Pod.Started {
			l.Endpoint.Addresses, l.err = c.pinnedAddresses(ctx, l.Endpoint, blocks)
		}
	}
}

// fetchPod returns nil if the pod does not exist.
func (c *Collector) fetchPod(ctx context.Context, namespace, name string) (pod *keep.Pod, err error) {
	if c.Pod != nil {
		pod, err = c.Pod(ctx, namespace, name)
	} else {
		pod = &keep.Pod{}
		pod.PodAt, err = c.Cluster.PodAt(ctx, namespace, name)
	}
	if errors.Is(err, lease.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read pod %s/%s: %w", namespace, name, err)
	}
	return pod, nil
}
