package gc

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// OwnerKind is a kind of object that keeps addresses under its own name, whatever its pods are called. The pins of a
// kind that [Collector.Kinds] lacks are kept.
type OwnerKind struct {
	// Name is the kind, as pins store it.
	Name string
	// Find looks up an object by quorum reads. If withPods is set, it lists the object's pods first.
	Find func(ctx context.Context, namespace, name string, withPods bool) (Owner, error)
	// Heir may be nil.
	Heir FindHeir
}

// FindHeir returns who keeps an address after its owner, if anyone does.
type FindHeir func(ctx context.Context, namespace string, addr netip.Addr) (heir lease.Holder, ok bool, err error)

// Owner is the state of an object of an [OwnerKind].
type Owner struct {
	// Pods lists the UIDs of its pods in any phase, including finished pods.
	Pods []string
	// Current is its only pod, or else its only unfinished pod. It is the zero value if there is no such pod.
	Current lease.Reference
	// Wanted is set while the object, or one that would recreate it, exists and is not being deleted.
	Wanted bool
}

var errUnknownOwnerKind = errors.New("this controller does not know this kind of owner: install the version that wrote it")

func (c *Collector) kindOf(h lease.Holder) (OwnerKind, bool) {
	for _, kind := range c.Kinds {
		if kind.Name == h.ObjectKind {
			return kind, true
		}
	}
	return OwnerKind{}, false
}

func (c *Collector) findOwner(ctx context.Context, h lease.Holder, withPods bool) (Owner, error) {
	kind, ok := c.kindOf(h)
	if !ok {
		return Owner{}, fmt.Errorf("%s %s/%s: %w", h.ObjectKind, h.Namespace, h.Name, errUnknownOwnerKind)
	}
	return kind.Find(ctx, h.Namespace, h.Name, withPods)
}

// pinToHeirs replaces each removed pin with one of its heir. Both changes are written in one update, so no other pod can
// get the address in between.
func (c *Collector) pinToHeirs(ctx context.Context, b *lease.Block, removed []lease.Pin) error {
	for _, p := range removed {
		kind, _ := c.kindOf(p.Holder())
		if kind.Heir == nil {
			continue
		}
		heir, ok, err := kind.Heir(ctx, p.Identity.Namespace, p.Addr)
		if err != nil {
			return err
		}
		if ok {
			b.Hold(p.Addr, heir.Identity())
		}
	}
	return nil
}

// lookUpObject returns the facts about an object that decide whether its pins stay. Listing the
// object's pods is costly. It is done only if a pin may have to be removed, and does not record
// all pods that got its address. While two pods of the object run, podUID is empty.
func (c *Collector) lookUpObject(ctx context.Context, owner lease.Holder, pins []lease.Pin) (keep.Facts, error) {
	if s, err := c.checkObjectUsesAllPins(ctx, owner, pins); err != nil || s.OwnerWants {
		return s, err
	}
	s := keep.Facts{Bearers: map[lease.Bearer]lease.PodAt{}}
	for _, p := range pins {
		for _, pod := range p.Bearers.All() {
			at, err := c.fetchPod(ctx, owner.Namespace, pod.Name)
			if err != nil {
				return keep.Facts{}, err
			}
			if at != nil && at.UID == pod.UID {
				s.Bearers[pod] = at.PodAt
			}
		}
	}
	m, err := c.findOwner(ctx, owner, slices.ContainsFunc(pins, func(p lease.Pin) bool { return !p.Bearers.Complete() }))
	if s.OwnerWants = m.Wanted; err != nil || len(m.Pods) == 0 {
		return s, err
	}
	s.Pod = &keep.Pod{}
	if m.Wanted && m.Current.Name != "" {
		var current *keep.Pod
		if current, err = c.fetchPod(ctx, owner.Namespace, m.Current.Name); current != nil && current.UID == m.Current.UID {
			s.Pod, current.Node = current, "" // A migration may have taken the lease to another node.
		}
	}
	return s, err
}

// checkObjectUsesAllPins is a cheap check for the usual case, in which all pins of an object stay.
// That is so if the object exists and its SpiderEndpoint lists every pinned address. The result then has
// OwnerWants and Endpoint set. Otherwise the result is the zero value.
func (c *Collector) checkObjectUsesAllPins(ctx context.Context, owner lease.Holder, pins []lease.Pin) (keep.Facts, error) {
	m, err := c.findOwner(ctx, owner, false)
	if err != nil || !m.Wanted {
		return keep.Facts{}, err
	}
	e, err := c.Cluster.Endpoint(ctx, owner.Namespace, owner.Name)
	unlisted := func(p lease.Pin) bool { return !e.Has(p.Addr) }
	if err != nil || identity.OfEndpoint(&e, "").Holder().Kind != owner.Kind || slices.ContainsFunc(pins, unlisted) {
		return keep.Facts{}, cluster.IgnoreNotFound(err)
	}
	return keep.Facts{OwnerWants: true, Endpoint: &e}, nil
}
