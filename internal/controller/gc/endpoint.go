package gc

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Pod identifies a pod by namespace and name.
type Pod struct{ Namespace, Name string }

// enqueueEndpoint queues a SpiderEndpoint that outlives its pod and may need a clean-up. That is so if the
// endpoint lists no address, or lists an address that the cached blocks do not pin.
func (r *reconciler) enqueueEndpoint(e *holder.Endpoint) {
	isUnpinned := func(evidence holder.Evidence) bool { return !r.isPinned(&evidence) }
	if e.Record.Sticky && (len(e.Evidence) == 0 || slices.ContainsFunc(e.Evidence, isUnpinned)) {
		r.queue.AddAfter(checkEndpoint{e.Namespace, e.Name}, unneededAddressCheckDelay)
	}
}

// enqueueEndpointsOfRemovedPins queues the SpiderEndpoints that may list an address whose pin is gone. The worker that
// removed the pin may not have learned of its success, or may have been another leader's.
func (r *reconciler) enqueueEndpointsOfRemovedPins(was, is *lease.Block) {
	for _, p := range was.Pins {
		now, _ := is.PinAt(p.Addr)
		if e, ok := r.Endpoints.Get(p.Holder().Key()); ok && !now.Identity.Same(p.Identity) {
			r.enqueueEndpoint(e)
		}
	}
}

// hasPins is [Collector.HasPins].
func (r *reconciler) hasPins(namespace, name string) bool {
	return len(r.Blocks.By(reconcile.IndexBlocksByPod, namespace+"/"+name)) > 0
}

// isPinned reports whether the cached IPBlock pins the address in evidence to the holder that evidence names.
func (r *reconciler) isPinned(evidence *holder.Evidence) bool {
	b, ok := r.Blocks.Get(lease.Name(lease.BlockOf(evidence.Addr)))
	if !ok || b.Err != nil {
		return ok // An address in an invalid block counts as pinned.
	}
	p, ok := b.Block.PinAt(evidence.Addr)
	return ok && p.Identity.Same(evidence.Holder.Identity())
}

// checkEndpoint is the task that removes the unpinned addresses from the endpoint of a pod.
type checkEndpoint Pod

func (p checkEndpoint) do(ctx context.Context, r *reconciler) (again bool, err error) {
	if _, cached := r.Endpoints.Get(p.Namespace + "/" + p.Name); !cached {
		return false, nil // The endpoint is gone, or its arrival will queue it again.
	}
	return r.collector.CleanUpEndpoint(ctx, p.Namespace, p.Name)
}

// CleanUpEndpoints cleans up the SpiderEndpoints that outlive their pods. It removes each address that is not
// pinned to the endpoint's pod name or virtual machine. It deletes an endpoint that has no address left.
//
// The endpoint of an existing pod is left to the pod's agent, and the pod is returned in waiting. The caller
// has to retry these pods, because the end of a pod may cause no event. failed lists the pods whose endpoints
// could not be checked or changed because of err.
//
// The endpoints are read before the blocks, and written only if their resourceVersion is unchanged. An agent
// that assigns an address meanwhile writes the endpoint after the pin, so the write here fails. The pools are
// read before the blocks too, because a survey writes its pins first and marks the pool as surveyed last.
func (c *Collector) CleanUpEndpoints(ctx context.Context, pods []Pod) (waiting, failed []Pod, err error) {
	blocks := map[string]lease.Block{}
	endpoints := map[Pod]*lease.Endpoint{}
	errs := map[Pod]error{}
	surveyed, ofPool := map[Pod]bool{}, map[string]bool{}
	for _, p := range pods {
		e, err := c.Cluster.Endpoint(ctx, p.Namespace, p.Name)
		switch {
		case err == nil && cluster.AwaitsFirstPod(&e): // Its addresses may get their pins later.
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
			if waits, errs[p] = c.dropUnpinnedAddresses(ctx, e, surveyed[p], blocks); waits {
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

// CleanUpEndpoint removes the unpinned addresses from one pod's SpiderEndpoint, see
// [Collector.CleanUpEndpoints]. waits is set if that is not safe yet, and the caller has to retry.
func (c *Collector) CleanUpEndpoint(ctx context.Context, namespace, pod string) (waits bool, err error) {
	waiting, _, err := c.CleanUpEndpoints(ctx, []Pod{{namespace, pod}})
	return len(waiting) > 0, err
}

// dropUnpinnedAddresses is [Collector.CleanUpEndpoint] for an endpoint that has been read.
func (c *Collector) dropUnpinnedAddresses(ctx context.Context, e *lease.Endpoint, surveyed bool, blocks map[string]lease.Block) (waits bool, err error) {
	left, err := c.pinnedAddresses(ctx, e, blocks)
	allPinned := len(left) == len(e.Addresses) && len(left) > 0
	if err != nil || allPinned {
		return false, err
	}
	if len(e.Addresses) == 0 && c.HasPins != nil && c.HasPins(e.Namespace, e.Pod) {
		// The empty SpiderEndpoint must stay until the pins are gone, because it shows that they are
		// unneeded. Otherwise the node that leases the pinned addresses would recreate the endpoint with
		// them.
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

// allPoolsSurveyed asks [Collector.Surveyed] about each pool of an endpoint. surveyedByPool caches the answers.
func (c *Collector) allPoolsSurveyed(ctx context.Context, e *lease.Endpoint, surveyedByPool map[string]bool) (bool, error) {
	if c.Surveyed == nil {
		return true, nil
	}
	for _, a := range e.Addresses {
		detail, err := cluster.DecodeAddressConfig(a.Detail)
		if err != nil || detail.Pool == "" {
			continue // The address names no pool.
		}
		surveyed, ok := surveyedByPool[detail.Pool]
		if !ok {
			if surveyed, err = c.Surveyed(ctx, detail.Pool); err != nil {
				return false, err
			}
			surveyedByPool[detail.Pool] = surveyed
		}
		if !surveyed {
			return false, nil
		}
	}
	return true, nil
}

// agentMayWriteEndpoint reports whether the pod of a SpiderEndpoint exists, so that the pod's agent may still
// write the endpoint. There are two exceptions. The pod runs without an address, and the agent has already
// emptied the endpoint. Or the endpoint has the addresses of an earlier pod, and this pod will ask for none.
//
// The collector removes no address from such an endpoint. It would later conclude that the pod has given the address up,
// although the pin may have been missing only until the lessee wrote a deleted block again.
func (c *Collector) agentMayWriteEndpoint(ctx context.Context, e *lease.Endpoint) (bool, error) {
	if identity.OfEndpoint(e, "").Holder().IsObject() {
		return c.objectHasPodOf(ctx, e)
	}
	at, err := c.fetchPod(ctx, e.Namespace, e.Pod)
	if at == nil {
		return false, err
	}
	runsWithoutAddress := at.Started && at.UID == e.PodUID && len(e.Addresses) == 0
	asksForNoMore := at.Started || at.Finished
	ignoresEndpoint := asksForNoMore && at.UID != e.PodUID && len(e.Addresses) > 0
	return !runsWithoutAddress && !ignoresEndpoint, nil
}

// objectHasPodOf reports whether an endpoint has addresses of a pod that its owner still has. The pods of a deleted
// owner are not listed: its pins stay as long as their bearers, whatever the endpoint says.
func (c *Collector) objectHasPodOf(ctx context.Context, e *lease.Endpoint) (bool, error) {
	owner := identity.OfEndpoint(e, "").Holder()
	if _, known := c.kindOf(owner); !known || len(e.Addresses) == 0 {
		return false, nil
	}
	m, err := c.findOwner(ctx, owner, false)
	if err == nil && m.Wanted {
		m, err = c.findOwner(ctx, owner, true)
	}
	return slices.Contains(m.Pods, e.PodUID), err
}

// pinnedAddresses returns the addresses of a SpiderEndpoint that are pinned to the endpoint's own pod name or
// virtual machine. blocks caches the blocks between calls. The caller must read all endpoints first, because a block
// that is older than an endpoint may lack its pins.
func (c *Collector) pinnedAddresses(ctx context.Context, e *lease.Endpoint, blocks map[string]lease.Block) (pinned []lease.EndpointAddress, err error) {
	for _, a := range e.Addresses {
		name := lease.Name(lease.BlockOf(a.Addr))
		b, ok := blocks[name]
		if !ok {
			if b, err = c.Cluster.Block(ctx, name); cluster.IgnoreNotFound(err) != nil {
				return nil, fmt.Errorf("read block %s: %w", name, err)
			}
			blocks[name] = b // A missing block is cached as a block without pins.
		}
		if p, ok := b.PinAt(a.Addr); ok && p.Identity.Same(identity.OfEndpoint(e, a.Interface)) {
			pinned = append(pinned, a)
		}
	}
	return pinned, nil
}
