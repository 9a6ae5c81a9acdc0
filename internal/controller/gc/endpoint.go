package gc

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Pod identifies a pod by namespace and name.
type Pod struct{ Namespace, Name string }

// CollectEndpoints cleans up the sticky endpoints of pods: it removes the addresses that are not pinned to the
// endpoint's identity, and deletes an endpoint that has no address left. The endpoint of an existing pod is
// left to the pod's agent, and the pod is returned in waiting: the caller has to retry, because the end of
// the pod may cause no event. failed lists the pods whose endpoints could not be checked or changed because
// of err.
//
// The endpoints are read before the blocks, and written only if their resourceVersion is unchanged. An agent
// that assigns an address meanwhile writes the endpoint after the pin, so the write here fails. The pools are
// read before the blocks too, because a survey writes its pins first and marks the pool as surveyed last.
func (c *Collector) CollectEndpoints(ctx context.Context, pods []Pod) (waiting, failed []Pod, err error) {
	pinned := c.newPinChecker()
	endpoints := map[Pod]*lease.Endpoint{}
	errs := map[Pod]error{}
	surveyed, ofPool := map[Pod]bool{}, map[string]bool{}
	for _, p := range pods {
		e, err := c.Cluster.Endpoint(ctx, p.Namespace, p.Name)
		switch {
		case err == nil && e.Sticky:
			if surveyed[p], errs[p] = c.allPoolsSurveyed(ctx, &e, ofPool); errs[p] == nil {
				endpoints[p] = &e
			}
		case err != nil && !errors.Is(err, lease.ErrNotFound):
			errs[p] = fmt.Errorf("read endpoint %s/%s: %w", p.Namespace, p.Name, err)
		}
	}
	for _, p := range pods {
		if e, ok := endpoints[p]; ok {
			var waits bool
			if waits, errs[p] = c.dropUnpinnedAddresses(ctx, e, surveyed[p], pinned); waits {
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

// CollectEndpoint cleans up the endpoint of one pod, see [Collector.CollectEndpoints].
func (c *Collector) CollectEndpoint(ctx context.Context, namespace, pod string) (waits bool, err error) {
	waiting, _, err := c.CollectEndpoints(ctx, []Pod{{namespace, pod}})
	return len(waiting) > 0, err
}

// RecreateEndpoint recreates the endpoint of an identity after a user has deleted it, with the addresses that are
// still pinned. Without the endpoint, no other node could take these addresses over. An existing endpoint is
// not changed. If the pins are removed meanwhile, the new endpoint has no effect, and [Collector.CollectEndpoints]
// deletes it.
func (c *Collector) RecreateEndpoint(ctx context.Context, deleted lease.Endpoint) error {
	pinned, err := c.newPinChecker().pinnedAddresses(ctx, &deleted)
	if err != nil || len(pinned) == 0 {
		return err
	}
	deleted.Addresses = pinned
	return c.recreateEndpoint(ctx, deleted)
}

// recreateEndpoint recreates a deleted endpoint, unless an endpoint of that name exists.
func (c *Collector) recreateEndpoint(ctx context.Context, deleted lease.Endpoint) error {
	deleted.Version = ""
	if _, err := c.Cluster.PutEndpoint(ctx, deleted); err != nil && !errors.Is(err, lease.ErrConflict) {
		return fmt.Errorf("create endpoint %s/%s again: %w", deleted.Namespace, deleted.Pod, err)
	}
	return nil
}

// dropUnpinnedAddresses removes the unpinned addresses from an endpoint, and deletes the endpoint if no
// address is left. waits is set if that is not safe yet, and the caller has to retry.
func (c *Collector) dropUnpinnedAddresses(ctx context.Context, e *lease.Endpoint, surveyed bool, pinned *pinChecker) (waits bool, err error) {
	left, err := pinned.pinnedAddresses(ctx, e)
	allPinned := len(left) == len(e.Addresses) && len(left) > 0
	if err != nil || allPinned {
		return false, err
	}
	if len(e.Addresses) == 0 && c.HasPins != nil && c.HasPins(e.Namespace, e.Pod) {
		// The empty endpoint shows that the remaining pins are unneeded. If it were deleted, their lessee
		// would recreate it with their addresses.
		return true, nil
	}
	if exists, err := c.agentMayWriteEndpoint(ctx, e); err != nil || exists {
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

// allPoolsSurveyed reports whether all pools that an endpoint names are surveyed. known caches the answer for
// each pool between calls.
func (c *Collector) allPoolsSurveyed(ctx context.Context, e *lease.Endpoint, known map[string]bool) (bool, error) {
	if c.Surveyed == nil {
		return true, nil
	}
	for _, a := range e.Addresses {
		detail, err := cluster.DecodeDetail(a.Detail)
		if err != nil || detail.Pool == "" {
			continue // The address names no pool.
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

// agentMayWriteEndpoint reports whether a sticky endpoint belongs to an existing pod, whose agent may still
// write the endpoint. The agent has finished once it has emptied the endpoint of a pod that runs without an
// address. For a virtual machine the answer is always false: finding its pods would cost a list request, and
// a pod that gets an address writes the endpoint again anyway.
func (c *Collector) agentMayWriteEndpoint(ctx context.Context, e *lease.Endpoint) (bool, error) {
	if identity.IsMachineEndpoint(e) {
		return false, nil
	}
	at, exists, err := c.fetchPod(ctx, e.Namespace, e.Pod)
	runsWithoutAddress := at.Started && at.UID == e.PodUID && len(e.Addresses) == 0
	return exists && !runsWithoutAddress, err
}

// pinChecker finds out which addresses of endpoints are pinned. It fetches each block only once, so the
// caller must read all endpoints before the first lookup.
type pinChecker struct {
	cluster lease.Cluster
	blocks  map[string]lease.Block
}

func (c *Collector) newPinChecker() *pinChecker {
	return &pinChecker{cluster: c.Cluster, blocks: map[string]lease.Block{}}
}

// pinnedAddresses returns the addresses of an endpoint that are pinned to its identity.
func (n *pinChecker) pinnedAddresses(ctx context.Context, e *lease.Endpoint) ([]lease.EndpointAddress, error) {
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
			n.blocks[name] = b // A missing block is cached as a block without pins.
		}
		if p, ok := b.PinAt(a.Addr); ok && p.Identity.Same(identity.OfEndpoint(e, a.Interface)) {
			pinned = append(pinned, a)
		}
	}
	return pinned, nil
}
