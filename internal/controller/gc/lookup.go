package gc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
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
	pinOwnerStatus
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
	c.lookUpCustomOwners(ctx, found)
	c.lookUpEndpoints(ctx, found)
	c.lookUpRequestedInterfaces(ctx, found, pins)
	return found
}

// lookUpRequestedInterfaces reads which interfaces a starting pod requests. It does so only if the pod's endpoint
// lacks an address that is pinned for a secondary interface.
func (c *Collector) lookUpRequestedInterfaces(ctx context.Context, lookups []*pinOwnerLookup, pins []lease.Pin) {
	for _, l := range lookups {
		lacks := func(p lease.Pin) bool {
			return ownerOf(p) == l.pinOwner && p.Identity.Interface != cluster.FirstInterface && !l.endpointHasAddress(p.Addr)
		}
		starting := l.podUID != "" && !l.podStarted && l.wanted
		if c.Interfaces == nil || !starting || l.endpoint == nil || l.err != nil || !slices.ContainsFunc(pins, lacks) {
			continue
		}
		if l.interfaces, l.err = c.Interfaces(ctx, l.namespace, cmp.Or(l.launcherPod, l.name), l.podUID); l.err != nil {
			l.err = fmt.Errorf("read pod %s/%s: %w", l.namespace, l.name, l.err)
		}
	}
}

// NewPodInterfaceLookup returns a function that fetches a pod and lists its interfaces, for
// [Collector.Interfaces].
func NewPodInterfaceLookup(clients *kube.Clients) func(ctx context.Context, namespace, name, uid string) ([]string, error) {
	return func(ctx context.Context, namespace, name, uid string) ([]string, error) {
		pod, err := clients.Pods(namespace).Get(ctx, name, metav1.GetOptions{})
		replaced := err == nil && string(pod.UID) != uid
		if apierrors.IsNotFound(err) || replaced {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		return holder.PodInterfaceNames(pod), nil
	}
}

// lookUpPod fetches the pod with the name that addresses are pinned to. If they are pinned to a virtual
// machine, it looks up the machine and its pods instead.
func (c *Collector) lookUpPod(ctx context.Context, owner pinOwner, pins []lease.Pin) *pinOwnerLookup {
	l := &pinOwnerLookup{pinOwner: owner}
	if owner.kind != lease.HolderPodName {
		ownPins := slices.DeleteFunc(slices.Clone(pins), func(p lease.Pin) bool { return ownerOf(p) != owner })
		l.pinOwnerStatus, l.err = c.lookUpVirtualMachine(ctx, owner, ownPins)
		return l
	}
	var at lease.PodAt
	at, l.podExists, l.err = c.fetchPod(ctx, owner.namespace, owner.name)
	l.podUID, l.node, l.podStarted = at.UID, at.Node, at.Started
	return l
}

// lookUpStatefulSets records in each lookup whether the pod's ordinal is within the replicas of its
// StatefulSet. It reads each StatefulSet once.
func (c *Collector) lookUpStatefulSets(ctx context.Context, lookups []*pinOwnerLookup) {
	type key struct{ namespace, name string }
	sets := map[key]StatefulSet{}
	errs := map[key]error{}
	for _, l := range lookups {
		name, ordinal, ok := identity.SplitStatefulSetPodName(l.name)
		if !ok || c.Stateless || l.kind != lease.HolderPodName || l.err != nil {
			continue
		}
		of := key{l.namespace, name}
		if _, known := sets[of]; !known {
			sets[of], errs[of] = c.StatefulSet(ctx, of.namespace, of.name)
		}
		l.hasOrdinalName, l.retention = true, sets[of].Retention
		switch err := errs[of]; {
		case err == nil:
			l.wanted = sets[of].Wants(ordinal)
		case !errors.Is(err, lease.ErrNotFound):
			l.err = fmt.Errorf("read StatefulSet %s/%s: %w", of.namespace, of.name, err)
		}
	}
}

// lookUpEndpoints adds the SpiderEndpoint to each lookup whose pod or virtual machine is still wanted, unless
// an earlier step has added it. Then it drops the unpinned addresses from these copies of the endpoints. It
// reads each IPBlock once.
func (c *Collector) lookUpEndpoints(ctx context.Context, lookups []*pinOwnerLookup) {
	for _, l := range lookups {
		if !l.wanted || l.endpoint != nil || l.err != nil {
			continue
		}
		e, err := c.Cluster.Endpoint(ctx, l.namespace, l.name)
		switch {
		case err == nil:
			l.endpoint = &e
		case !errors.Is(err, lease.ErrNotFound):
			l.err = fmt.Errorf("read endpoint %s/%s: %w", l.namespace, l.name, err)
		}
	}
	pinned := c.newEndpointPinChecker()
	for _, l := range lookups {
		if l.endpoint != nil {
			l.endpoint.Addresses, l.err = pinned.pinnedAddresses(ctx, l.endpoint)
		}
	}
}

// errUnknownOwnerKind is returned for a pin whose kind of owner this version of Holdfast cannot look up.
var errUnknownOwnerKind = errors.New("this controller does not know this kind of owner: install the version that wrote it")

// lookUpVirtualMachine returns the facts about a virtual machine that decide whether its pins stay. Listing the
// namespace's launcher pods is costly. It is done only if a pin may have to be removed, and does not record
// all pods that got its address. While two pods run the machine, podUID is empty.
func (c *Collector) lookUpVirtualMachine(ctx context.Context, owner pinOwner, pins []lease.Pin) (pinOwnerStatus, error) {
	if owner.kind != lease.HolderMachine || c.Machine == nil {
		return pinOwnerStatus{}, fmt.Errorf("%s %s/%s: %w", owner.objectKind, owner.namespace, owner.name, errUnknownOwnerKind)
	}
	if s, err := c.checkVMUsesAllPins(ctx, owner, pins); err != nil || s.wanted {
		return s, err
	}
	s := pinOwnerStatus{bearers: map[lease.Bearer]lease.PodAt{}}
	for _, p := range pins {
		for _, pod := range p.Bearers.All() {
			at, _, err := c.fetchPod(ctx, owner.namespace, pod.Name)
			if err != nil {
				return pinOwnerStatus{}, err
			}
			if at.UID == pod.UID {
				s.bearers[pod] = at
			}
		}
	}
	m, err := c.Machine(ctx, owner.namespace, owner.name, slices.ContainsFunc(pins, func(p lease.Pin) bool { return !p.Bearers.Complete() }))
	s.podExists, s.wanted, s.podUID, s.launcherPod = len(m.Pods) > 0, m.Wanted, m.Current.UID, m.Current.Name
	if err == nil && s.wanted && s.launcherPod != "" {
		var at lease.PodAt
		at, _, err = c.fetchPod(ctx, owner.namespace, s.launcherPod)
		s.podStarted = at.UID == s.podUID && at.Started
	}
	return s, err
}

// checkVMUsesAllPins is a cheap check for the usual case, in which all pins of a virtual machine stay.
// That is so if the machine exists and its SpiderEndpoint lists every pinned address. The result then has
// wanted and endpoint set. Otherwise the result is the zero value.
func (c *Collector) checkVMUsesAllPins(ctx context.Context, owner pinOwner, pins []lease.Pin) (pinOwnerStatus, error) {
	m, err := c.Machine(ctx, owner.namespace, owner.name, false)
	if err != nil || !m.Wanted {
		return pinOwnerStatus{}, err
	}
	e, err := c.Cluster.Endpoint(ctx, owner.namespace, owner.name)
	unlisted := func(p lease.Pin) bool { return !e.Has(p.Addr) }
	if err != nil || identity.OfEndpoint(&e, "").Holder().Kind != owner.kind || slices.ContainsFunc(pins, unlisted) {
		return pinOwnerStatus{}, cluster.IgnoreNotFound(err)
	}
	return pinOwnerStatus{wanted: true, endpoint: &e}, nil
}

func (c *Collector) fetchPod(ctx context.Context, namespace, name string) (pod lease.PodAt, exists bool, err error) {
	pod, err = c.Cluster.PodAt(ctx, namespace, name)
	if errors.Is(err, lease.ErrNotFound) {
		return lease.PodAt{}, false, nil
	}
	if err != nil {
		return lease.PodAt{}, true, fmt.Errorf("read pod %s/%s: %w", namespace, name, err)
	}
	return pod, true, nil
}
