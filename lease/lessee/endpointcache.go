package lessee

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/holdfast-ipam/holdfast/lease"
)

// endpointCache holds the SpiderEndpoint that a round has last read or written for each pod, so that
// the rounds of one pod share one read. They also share one of the identity's former addresses.
//
// No watch updates it. That is safe because an endpoint counts only with its pin, and because a write is guarded by
// the cached version. After a failure, the caller forgets the pod.
//
// mu is its own, and is not held during a request.
type endpointCache struct {
	cluster lease.Cluster

	mu       sync.Mutex
	byPodUID map[string]lease.Endpoint
	formers  map[string][]lease.Former
}

// fetch returns the endpoint of the request's pod from the cache, or else from the cluster. One that does not exist
// is returned empty and without a version.
func (c *endpointCache) fetch(ctx context.Context, r *Request) (lease.Endpoint, error) {
	if ep, ok := c.cached(r.Owner.PodUID); ok {
		return ep, nil
	}
	ep, err := c.cluster.Endpoint(ctx, r.Namespace, r.Pod)
	if errors.Is(err, lease.ErrNotFound) {
		ep, err = lease.Endpoint{Namespace: r.Namespace, Pod: r.Pod}, nil
	}
	if err != nil {
		return lease.Endpoint{}, fmt.Errorf("read the endpoint of %s/%s: %w", r.Namespace, r.Pod, err)
	}
	c.remember(r.Owner.PodUID, ep)
	return ep, nil
}

// fetchFormers returns the former addresses of the request's identity. The list may be outdated, so a claim checks its block.
func (c *endpointCache) fetchFormers(ctx context.Context, r *Request) ([]lease.Former, error) {
	c.mu.Lock()
	own, ok := c.formers[r.Owner.PodUID]
	c.mu.Unlock()
	if ok {
		return own, nil
	}
	blocks, err := c.cluster.Remembering(ctx, r.Identity())
	if err != nil {
		return nil, err
	}
	for _, b := range blocks {
		own = append(own, slices.DeleteFunc(b.Formers, func(f lease.Former) bool { return !f.Identity.Same(r.Identity()) })...)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.formers[r.Owner.PodUID] = own
	return own, nil
}

// write stores the endpoint of the request's pod. If the response is lost, the next attempt resolves that: either
// its read shows the new endpoint, or its guarded write makes the lost write fail.
func (c *endpointCache) write(ctx context.Context, r *Request, next lease.Endpoint) error {
	stored, err := c.cluster.PutEndpoint(ctx, next)
	if err != nil {
		return fmt.Errorf("write the endpoint of %s/%s: %w", r.Namespace, r.Pod, err)
	}
	c.remember(r.Owner.PodUID, stored)
	return nil
}

func (c *endpointCache) cached(podUID string) (lease.Endpoint, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ep, ok := c.byPodUID[podUID]
	return ep, ok
}

func (c *endpointCache) remember(podUID string, ep lease.Endpoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byPodUID[podUID] = ep
}

func (c *endpointCache) forget(podUID string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.byPodUID, podUID)
	delete(c.formers, podUID)
}
