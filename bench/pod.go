package main

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// pod is a pod bound to a node, and its sandbox.
type pod struct {
	name string
	node int
	// set is the name of the pod's StatefulSet, or empty. network names the address range that the pod uses.
	set, network string
	// six is set if the network has IPv6 addresses.
	six bool
	uid string
	// container is the sandbox's ID, which changes with each attempt.
	container string
	// address is the address of the current sandbox, and before the address of the previous sandbox.
	address, before netip.Addr
}

// crew is the number of concurrent requests with which the benchmark writes its own objects.
const crew = 8

// newPods returns n pods, spread over the nodes.
func newPods(prefix, set, network string, n int) []*pod {
	var pods []*pod
	for i := range n {
		pods = append(pods, &pod{name: fmt.Sprintf("%s-%d", prefix, i), node: i % nodeCount, set: set, network: network})
	}
	return pods
}

// each calls f for every item, on concurrency workers, and passes the worker's index as slot. It starts the
// items in order until ctx ends.
func each[T any](ctx context.Context, concurrency int, items []T, f func(slot int, item T) error) error {
	queue := make(chan T)
	var workers errgroup.Group
	for slot := range concurrency {
		workers.Go(func() error {
			var first error
			for item := range queue { // The loop drains the queue, or the sender would block forever.
				if first == nil {
					first = f(slot, item)
				}
			}
			return first
		})
	}
	for _, item := range items {
		if ctx.Err() != nil {
			break
		}
		queue <- item
	}
	close(queue)
	return workers.Wait()
}

// create creates the pod's object, bound to its node.
func (l *lab) create(ctx context.Context, p *pod) (err error) {
	family := "ipv4"
	if p.six {
		family = "ipv6"
	}
	p.uid, err = l.CreatePod(ctx, driver.Pod{
		Name: p.name, Node: nodeName(p.node), Set: p.set, SetUID: p.set,
		// Only Holdfast reads this annotation, and so knows the pool before the ADD.
		Pools: fmt.Sprintf(`{%q:[%q]}`, family, p.network),
	})
	return err
}

func (l *lab) report(ctx context.Context, p *pod) error    { return l.ReportPod(ctx, p.name, p.address) }
func (l *lab) terminate(ctx context.Context, p *pod) error { return l.TerminatePod(ctx, p.name) }
func (l *lab) remove(ctx context.Context, p *pod) error    { return l.RemovePod(ctx, p.name) }

// collect deletes the endpoints of pods that are gone, as Kubernetes' garbage
// collector does.
func (l *lab) collect(ctx context.Context) error {
	if l.Cluster == nil {
		return nil
	}
	pods, err := l.Kube.CoreV1().Pods(driver.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list pods: %w", err)
	}
	there := map[types.UID]bool{}
	for _, p := range pods.Items {
		there[p.UID] = true
	}
	endpoints, err := l.Kinds.Endpoints(driver.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list endpoints: %w", err)
	}
	return each(ctx, crew, endpoints.Items, func(_ int, e v2beta1.SpiderEndpoint) error {
		if !slices.ContainsFunc(e.OwnerReferences, func(o metav1.OwnerReference) bool { return o.Kind == "Pod" && !there[o.UID] }) {
			return nil
		}
		err := l.Kinds.Endpoints(driver.Namespace).Delete(ctx, e.Name, metav1.DeleteOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("delete endpoint %s: %w", e.Name, err)
		}
		return nil
	})
}

// all calls f for all pods concurrently.
func all[P any](ctx context.Context, pods []P, f func(context.Context, P) error) error {
	return each(ctx, crew, pods, func(_ int, p P) error { return f(ctx, p) })
}

// newID returns an ID of 64 hexadecimal digits, as containerd makes them.
func newID() string {
	b := make([]byte, 32)
	_, _ = rand.Read(b) // crypto/rand never fails.
	return hex.EncodeToString(b)
}
