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

// owner is the pod of a StatefulSet or the virtual machine that pins are held for.
type owner struct{ namespace, name, kind string }

func ownerOf(p lease.Pin) owner {
	return owner{p.Identity.Namespace, p.Identity.Pod, p.Identity.Kind}
}

// lookup is the state of an owner, or why it is not known.
type lookup struct {
	owner
	ownerState
	err error
}

// lookUp reads the state of the owners of pins: the pods of all of them first, and then
// whether they are wanted. In the other order, a pod that ends while its StatefulSet is
// scaled up again would be unwanted at the first look and gone at the second, and would
// lose its address although it was wanted all the time. A pod that is created in between
// takes the mark off before it uses an address, so that the removal fails.
func (c *Collector) lookUp(ctx context.Context, pins []lease.Pin) []*lookup {
	var found []*lookup
	for _, p := range pins {
		of := ownerOf(p)
		if !slices.ContainsFunc(found, func(l *lookup) bool { return l.owner == of }) {
			found = append(found, c.lookUpPod(ctx, of, pins))
		}
	}
	c.lookUpStatefulSets(ctx, found)
	c.lookUpOwners(ctx, found)
	c.lookUpEndpoints(ctx, found)
	c.lookUpInterfaces(ctx, found, pins)
	return found
}

// lookUpInterfaces reads which interfaces a pod asks for, if its endpoint lacks a pinned address of a further one.
func (c *Collector) lookUpInterfaces(ctx context.Context, found []*lookup, pins []lease.Pin) {
	for _, l := range found {
		lacks := func(p lease.Pin) bool {
			return ownerOf(p) == l.owner && p.Identity.Interface != cluster.FirstInterface && !l.hasAddress(p.Addr)
		}
		if c.Interfaces == nil || l.podUID == "" || l.started || !l.wanted || l.endpoint == nil || l.err != nil || !slices.ContainsFunc(pins, lacks) {
			continue
		}
		if l.interfaces, l.err = c.Interfaces(ctx, l.namespace, cmp.Or(l.bearer, l.name), l.podUID); l.err != nil {
			l.err = fmt.Errorf("read pod %s/%s: %w", l.namespace, l.name, l.err)
		}
	}
}

// FindInterfaces returns the function that a [Collector] reads the interfaces of pods by.
func FindInterfaces(clients *kube.Clients) func(ctx context.Context, namespace, name, uid string) ([]string, error) {
	return func(ctx context.Context, namespace, name, uid string) ([]string, error) {
		pod, err := clients.Pods(namespace).Get(ctx, name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) || err == nil && string(pod.UID) != uid {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		return holder.Interfaces(pod), nil
	}
}

// lookUpPod looks up the pod of an identity, or everything about a virtual machine.
func (c *Collector) lookUpPod(ctx context.Context, of owner, pins []lease.Pin) *lookup {
	l := &lookup{owner: of}
	if of.kind != "" {
		l.ownerState, l.err = c.machine(ctx, of, slices.DeleteFunc(slices.Clone(pins), func(p lease.Pin) bool { return ownerOf(p) != of }))
		return l
	}
	var at lease.PodAt
	at, l.exists, l.err = c.pod(ctx, of.namespace, of.name)
	l.podUID, l.node, l.started = at.UID, at.Node, at.Started
	return l
}

// lookUpStatefulSets reads each StatefulSet once and finds out which pods are wanted.
func (c *Collector) lookUpStatefulSets(ctx context.Context, found []*lookup) {
	type key struct{ namespace, name string }
	sets := map[key]Set{}
	errs := map[key]error{}
	for _, l := range found {
		name, ordinal, ok := identity.SplitPodName(l.name)
		if !ok || c.Stateless || l.kind != "" || l.err != nil {
			continue
		}
		of := key{l.namespace, name}
		if _, known := sets[of]; !known {
			sets[of], errs[of] = c.StatefulSet(ctx, of.namespace, of.name)
		}
		l.named, l.others = true, sets[of].Others
		switch err := errs[of]; {
		case err == nil:
			l.wanted = sets[of].Wants(ordinal)
		case !errors.Is(err, lease.ErrNotFound):
			l.err = fmt.Errorf("read StatefulSet %s/%s: %w", of.namespace, of.name, err)
		}
	}
}

// lookUpEndpoints reads the endpoints of wanted owners that are not known yet: first all
// endpoints, and then each block that they refer to, once. It leaves the addresses that are pinned.
func (c *Collector) lookUpEndpoints(ctx context.Context, found []*lookup) {
	for _, l := range found {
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
	pinned := c.newPinned()
	for _, l := range found {
		if l.endpoint != nil {
			l.endpoint.Addresses, l.err = pinned.of(ctx, l.endpoint)
		}
	}
}

// errUnknownKind says that this version cannot find out whether an address is needed.
var errUnknownKind = errors.New("this controller does not know this kind of owner: install the version that wrote it")

// machine returns the state of a virtual machine, as far as the verdicts on its pins need it. The launcher pods of the
// namespace are listed only for a pin that may have to go, and that does not record all its pods. While two pods run the
// machine, podUID is that of neither.
func (c *Collector) machine(ctx context.Context, of owner, pins []lease.Pin) (ownerState, error) {
	if of.kind != identity.KindMachine || c.Machine == nil {
		return ownerState{}, fmt.Errorf("%s %s/%s: %w", of.kind, of.namespace, of.name, errUnknownKind)
	}
	if s, err := c.keepsAll(ctx, of, pins); err != nil || s.wanted {
		return s, err
	}
	s := ownerState{bearers: map[lease.Bearer]lease.PodAt{}}
	for _, p := range pins {
		for _, pod := range p.Bearers.All() {
			at, _, err := c.pod(ctx, of.namespace, pod.Name)
			if err != nil {
				return ownerState{}, err
			}
			if at.UID == pod.UID {
				s.bearers[pod] = at
			}
		}
	}
	m, err := c.Machine(ctx, of.namespace, of.name, slices.ContainsFunc(pins, func(p lease.Pin) bool { return !p.Bearers.Complete() }))
	s.exists, s.wanted, s.podUID, s.bearer = len(m.Pods) > 0, m.Wanted, m.Current.UID, m.Current.Name
	if err == nil && s.wanted && s.bearer != "" {
		var at lease.PodAt
		at, _, err = c.pod(ctx, of.namespace, s.bearer)
		s.started = at.UID == s.podUID && at.Started
	}
	return s, err
}

// keepsAll returns the state of a virtual machine that exists and whose endpoint has the addresses of all pins. For any
// other machine it returns the zero value.
func (c *Collector) keepsAll(ctx context.Context, of owner, pins []lease.Pin) (ownerState, error) {
	m, err := c.Machine(ctx, of.namespace, of.name, false)
	if err != nil || !m.Wanted {
		return ownerState{}, err
	}
	e, err := c.Cluster.Endpoint(ctx, of.namespace, of.name)
	if err != nil || identity.OfEndpoint(&e, "").Kind != of.kind || slices.ContainsFunc(pins, func(p lease.Pin) bool { return !e.Has(p.Addr) }) {
		return ownerState{}, cluster.IgnoreNotFound(err)
	}
	return ownerState{wanted: true, endpoint: &e}, nil
}

func (c *Collector) pod(ctx context.Context, namespace, name string) (at lease.PodAt, exists bool, err error) {
	at, err = c.Cluster.PodAt(ctx, namespace, name)
	if errors.Is(err, lease.ErrNotFound) {
		return lease.PodAt{}, false, nil
	}
	if err != nil {
		return lease.PodAt{}, true, fmt.Errorf("read pod %s/%s: %w", namespace, name, err)
	}
	return at, true, nil
}
