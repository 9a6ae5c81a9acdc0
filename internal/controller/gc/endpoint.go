package gc

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Pod is the name of a pod.
type Pod struct{ Namespace, Name string }

// Pointers removes from the sticky endpoints of pods the addresses that are not pinned
// for them, and deletes an endpoint that has none left. While a pod exists, its agent
// writes the endpoint. Such an endpoint is not changed, and its pod is among those that
// are waiting: the caller calls again, because no event may report the end of the pod.
// failed are the pods whose endpoints could not be judged or changed because of err.
//
// The endpoints are read before the blocks and written only in the version that was
// read. An agent that assigns an address meanwhile writes the endpoint after the pin, so
// the write here fails. The pools are read before the blocks too: a survey pins first, and
// marks its pool last.
func (c *Collector) Pointers(ctx context.Context, pods []Pod) (waiting, failed []Pod, err error) {
	pinned := c.newPinned()
	endpoints := map[Pod]*lease.Endpoint{}
	errs := map[Pod]error{}
	surveyed, ofPool := map[Pod]bool{}, map[string]bool{}
	for _, p := range pods {
		e, err := c.Cluster.Endpoint(ctx, p.Namespace, p.Name)
		switch {
		case err == nil && e.Sticky:
			if surveyed[p], errs[p] = c.allSurveyed(ctx, &e, ofPool); errs[p] == nil {
				endpoints[p] = &e
			}
		case err != nil && !errors.Is(err, lease.ErrNotFound):
			errs[p] = fmt.Errorf("read endpoint %s/%s: %w", p.Namespace, p.Name, err)
		}
	}
	for _, p := range pods {
		if e, ok := endpoints[p]; ok {
			var waits bool
			if waits, errs[p] = c.dropUnpinned(ctx, e, surveyed[p], pinned); waits {
				waiting = append(waiting, p)
			}
		}
		if errs[p] != nil {
			failed = append(failed, p)
			err = errors.Join(err, errs[p])
		}
	}
	return waiting, failed, err
}

// Pointer is [Collector.Pointers] for one pod.
func (c *Collector) Pointer(ctx context.Context, namespace, pod string) (waits bool, err error) {
	waiting, _, err := c.Pointers(ctx, []Pod{{namespace, pod}})
	return len(waiting) > 0, err
}

// Restore creates the endpoint of an identity again after a user has deleted it, with
// those of its addresses that are pinned. Without it, no other node could take them over.
// It does not change an endpoint that exists. If the pins go meanwhile, the endpoint has
// no effect, and [Collector.Pointers] removes it.
func (c *Collector) Restore(ctx context.Context, deleted lease.Endpoint) error {
	pinned, err := c.newPinned().of(ctx, &deleted)
	if err != nil || len(pinned) == 0 {
		return err
	}
	deleted.Addresses = pinned
	return c.create(ctx, deleted)
}

// create creates a deleted endpoint again, unless there is one.
func (c *Collector) create(ctx context.Context, deleted lease.Endpoint) error {
	deleted.Version = ""
	if _, err := c.Cluster.PutEndpoint(ctx, deleted); err != nil && !errors.Is(err, lease.ErrConflict) {
		return fmt.Errorf("create endpoint %s/%s again: %w", deleted.Namespace, deleted.Pod, err)
	}
	return nil
}

// dropUnpinned is [Collector.Pointers] for an endpoint that has been read.
func (c *Collector) dropUnpinned(ctx context.Context, e *lease.Endpoint, surveyed bool, pinned *pinnedNow) (waits bool, err error) {
	left, err := pinned.of(ctx, e)
	if err != nil || len(left) == len(e.Addresses) && len(left) > 0 {
		return false, err
	}
	if len(e.Addresses) == 0 && c.HasPins != nil && c.HasPins(e.Namespace, e.Pod) {
		return true, nil // it is the evidence that they are not needed, and their lessee would write a missing one again
	}
	if exists, err := c.hasWriter(ctx, e); err != nil || exists {
		return err == nil, err
	}
	if !surveyed {
		return true, nil
	}
	if len(left) == 0 {
		if err := c.Cluster.DeleteEndpoint(ctx, *e); err != nil {
			return false, fmt.Errorf("delete endpoint %s/%s: %w", e.Namespace, e.Pod, err)
		}
		return false, nil
	}
	e.Addresses = left
	if _, err := c.Cluster.PutEndpoint(ctx, *e); err != nil {
		return false, fmt.Errorf("write endpoint %s/%s: %w", e.Namespace, e.Pod, err)
	}
	return false, nil
}

// allSurveyed reports whether all pools that an endpoint names are surveyed. It reads those
// that known lacks, and adds them.
func (c *Collector) allSurveyed(ctx context.Context, e *lease.Endpoint, known map[string]bool) (bool, error) {
	if c.Surveyed == nil {
		return true, nil
	}
	for _, a := range e.Addresses {
		detail, err := cluster.DecodeDetail(a.Detail)
		if err != nil || detail.Pool == "" {
			continue // it names no pool
		}
		surveyed, ok := known[detail.Pool]
		if !ok {
			if surveyed, err = c.Surveyed(ctx, detail.Pool); err != nil {
				return false, err
			}
			known[detail.Pool] = surveyed
		}
		if !surveyed {
			return false, nil
		}
	}
	return true, nil
}

// hasWriter reports whether a sticky endpoint's identity has a pod whose agent writes the endpoint. That is over if the
// agent has emptied it for a pod that runs without an address. The endpoint of a virtual machine needs no such care, and
// looking for its pods would take a list: a pod that gets an address writes the endpoint again.
func (c *Collector) hasWriter(ctx context.Context, e *lease.Endpoint) (bool, error) {
	if identity.OfEndpoint(e, "").Kind != "" {
		return false, nil
	}
	at, exists, err := c.pod(ctx, e.Namespace, e.Pod)
	return exists && !(at.Started && at.UID == e.PodUID && len(e.Addresses) == 0), err
}

// pinnedNow finds the addresses that are pinned for endpoints. It reads each block once,
// so all the endpoints must have been read before.
type pinnedNow struct {
	cluster lease.Cluster
	blocks  map[string]lease.Block
}

func (c *Collector) newPinned() *pinnedNow {
	return &pinnedNow{cluster: c.Cluster, blocks: map[string]lease.Block{}}
}

// of returns the addresses of an endpoint that are pinned for its identity.
func (n *pinnedNow) of(ctx context.Context, e *lease.Endpoint) ([]lease.EndpointAddress, error) {
	var pinned []lease.EndpointAddress
	for _, a := range e.Addresses {
		name := lease.Name(lease.BlockOf(a.Addr))
		b, ok := n.blocks[name]
		if !ok {
			var err error
			b, err = n.cluster.Block(ctx, name)
			if err != nil && !errors.Is(err, lease.ErrNotFound) {
				return nil, fmt.Errorf("read block %s: %w", name, err)
			}
			n.blocks[name] = b // a block that does not exist has no pins
		}
		if p, ok := b.PinAt(a.Addr); ok && p.Identity.Same(identity.OfEndpoint(e, a.Interface)) {
			pinned = append(pinned, a)
		}
	}
	return pinned, nil
}
