package lessee

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/holdfast-ipam/holdfast/lease"
)

// endpointCache holds the SpiderEndpoint that a round has last read or written for each pod, so that
// the rounds of one pod share one read.
//
// No watch updates it. That is safe because an endpoint counts only with its pin, and because a write is guarded by
// the cached version. After a failure, the caller forgets the pod.
//
// mu is its own, and is not held during a request.
type endpointCache struct {
	cluster lease.Cluster

	mu       sync.Mutex
	byPodUID map[string]lease.Endpoint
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
}
