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

// pinOwner identifies the pod name or the virtual machine that a pin belongs to.
type pinOwner struct {
	namespace, name string
	kind            lease.HolderKind
	// objectKind is the API kind of a virtual machine or other object.
	objectKind string
}

func ownerOf(p lease.Pin) pinOwner {
	h := p.Holder()
	return pinOwner{h.Namespace, h.Name, h.Kind, h.ObjectKind}
}

// pinOwnerLookup is the result of looking up the pod name or virtual machine that an address is pinned to. It
// holds the facts found, or an error.
type pinOwnerLookup struct {
	pinOwner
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
		if !slices.ContainsFunc(found, func(l *pinOwnerLookup) bool { return l.pinOwner == of }) {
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
func (c *Collector) lookUpPod(ctx context.Context, owner pinOwner, pins []lease.Pin) *pinOwnerLookup {
	l := &pinOwnerLookup{pinOwner: owner}
	if owner.kind != lease.HolderPodName {
		ownPins := slices.DeleteFunc(slices.Clone(pins), func(p lease.Pin) bool { return ownerOf(p) != owner })
		l.Facts, l.err = c.lookUpVirtualMachine(ctx, owner, ownPins)
		return l
	}
	l.Pod, l.err = c.fetchPod(ctx, owner.namespace, owner.name)
	return l
}

// lookUpStatefulSets adds the StatefulSet to each lookup of a name with an ordinal. It reads each StatefulSet once.
func (c *Collector) lookUpStatefulSets(ctx context.Context, lookups []*pinOwnerLookup) {
	type key struct{ namespace, name string }
	sets := map[key]keep.StatefulSet{}
	errs := map[key]error{}
	for _, l := range lookups {
		name, _, ok := identity.SplitStatefulSetPodName(l.name)
		if !ok || c.Stateless || l.kind != lease.HolderPodName || l.err != nil {
			continue
		}
		of := key{l.namespace, name}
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
		e, err := c.Cluster.Endpoint(ctx, l.namespace, l.name)
		switch {
		case err == nil:
			l.Endpoint = &e
		case !errors.Is(err, lease.ErrNotFound):
			l.err = fmt.Errorf("read endpoint %s/%s: %w", l.namespace, l.name, err)
		}
	}
	pinned := c.newEndpointPinChecker()
	for _, l := range lookups {
		if l.Endpoint != nil && l.Pod != nil && !l.Pod.Started {
			l.Endpoint.Addresses, l.err = pinned.pinnedAddresses(ctx, l.Endpoint)
		}
	}
}

// errUnknownOwnerKind is returned for a pin whose kind of owner this version of Holdfast cannot look up.
var errUnknownOwnerKind = errors.New("this controller does not know this kind of owner: install the version that wrote it")

// lookUpVirtualMachine returns the facts about a virtual machine that decide whether its pins stay. Listing the
// namespace's launcher pods is costly. It is done only if a pin may have to be removed, and does not record
// all pods that got its address. While two pods run the machine, podUID is empty.
func (c *Collector) lookUpVirtualMachine(ctx context.Context, owner pinOwner, pins []lease.Pin) (keep.Facts, error) {
	if owner.kind != lease.HolderMachine || c.Machine == nil {
		return keep.Facts{}, fmt.Errorf("%s %s/%s: %w", owner.objectKind, owner.namespace, owner.name, errUnknownOwnerKind)
	}
	if s, err := c.checkVMUsesAllPins(ctx, owner, pins); err != nil || s.OwnerWants {
		return s, err
	}
	s := keep.Facts{Bearers: map[lease.Bearer]lease.PodAt{}}
	for _, p := range pins {
		for _, pod := range p.Bearers.All() {
			at, err := c.fetchPod(ctx, owner.namespace, pod.Name)
			if err != nil {
				return keep.Facts{}, err
			}
			if at != nil && at.UID == pod.UID {
				s.Bearers[pod] = at.PodAt
			}
		}
	}
	m, err := c.Machine(ctx, owner.namespace, owner.name, slices.ContainsFunc(pins, func(p lease.Pin) bool { return !p.Bearers.Complete() }))
	if s.OwnerWants = m.Wanted; err != nil || len(m.Pods) == 0 {
		return s, err
	}
	s.Pod = &keep.Pod{}
	if m.Wanted && m.Current.Name != "" {
		var current *keep.Pod
		if current, err = c.fetchPod(ctx, owner.namespace, m.Current.Name); current != nil && current.UID == m.Current.UID {
			s.Pod, current.Node = current, "" // A migration may have taken the lease to another node.
		}
	}
	return s, err
}

// checkVMUsesAllPins is a cheap check for the usual case, in which all pins of a virtual machine stay.
// That is so if the machine exists and its SpiderEndpoint lists every pinned address. The result then has
// OwnerWants and Endpoint set. Otherwise the result is the zero value.
func (c *Collector) checkVMUsesAllPins(ctx context.Context, owner pinOwner, pins []lease.Pin) (keep.Facts, error) {
	m, err := c.Machine(ctx, owner.namespace, owner.name, false)
	if err != nil || !m.Wanted {
		return keep.Facts{}, err
	}
	e, err := c.Cluster.Endpoint(ctx, owner.namespace, owner.name)
	unlisted := func(p lease.Pin) bool { return !e.Has(p.Addr) }
	if err != nil || identity.OfEndpoint(&e, "").Holder().Kind != owner.kind || slices.ContainsFunc(pins, unlisted) {
		return keep.Facts{}, cluster.IgnoreNotFound(err)
	}
	return keep.Facts{OwnerWants: true, Endpoint: &e}, nil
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
