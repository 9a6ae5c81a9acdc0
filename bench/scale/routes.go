package main

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	nodeagent "github.com/holdfast-ipam/holdfast/agent"
	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// The ways in which nodes learn where the pods of the others are (--routes).
const (
	// routesByBlocks is the product's.
	routesByBlocks = "blocks"
	// routesByPods is that of programs that watch every pod: the agents make no routes, and a watch
	// beside each of them keeps the address and the node of each pod.
	routesByPods = "pods"
)

// The phases of a run that measures routes.
const (
	restWithPods = "idle with pods"
	rollOut      = "roll-out"
)

// routes measures what routes cost: all pods are started, nothing happens, and some are replaced.
func (r *run) routes(ctx context.Context) error {
	all := newPods("pod", "", r.lab.nodes, r.options.pods)
	err := r.measure(ctx, podStarts, len(all), func(ctx context.Context) error { return r.paced(ctx, r.options.rate, all, r.start) })
	if err == nil {
		err = r.measure(ctx, restWithPods, 0, func(ctx context.Context) error {
			apitest.Pause(ctx, r.options.idle)
			return ctx.Err()
		})
	}
	if err != nil {
		return err
	}
	next, left := newPods("next", "", r.lab.nodes, min(r.options.replicas, len(all))), make(chan *pod, len(all))
	for _, p := range all {
		left <- p
	}
	return r.measure(ctx, rollOut, len(next), func(ctx context.Context) error {
		return r.paced(ctx, r.options.rate, next, func(ctx context.Context, p *pod) error {
			if err := r.start(ctx, p); err != nil {
				return err
			}
			return r.end(ctx, <-left)
		})
	})
}

// address gives the Nodes the addresses by which they reach each other.
func (l *lab) address(ctx context.Context) error {
	var group errgroup.Group
	group.SetLimit(crew)
	for i, n := range l.nodes {
		group.Go(func() error {
			node, err := l.Kube.CoreV1().Nodes().Get(ctx, n.name, metav1.GetOptions{})
			if err != nil {
				return err
			}
			node.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: nodeAddress(i).String()}}
			_, err = l.Kube.CoreV1().Nodes().UpdateStatus(ctx, node, metav1.UpdateOptions{})
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return fmt.Errorf("give nodes addresses: %w", err)
	}
	return nil
}

// nodeAddress is the address of the i-th node.
func nodeAddress(i int) netip.Addr { return netip.AddrFrom4([4]byte{172, 18, byte(i >> 8), byte(i)}) }

// destinations are those of the routes of one node: those of all would be most of the memory.
type destinations struct {
	mu  sync.Mutex
	all map[netip.Prefix]bool
}

func (d *destinations) apply(c nodenet.DesiredStateChange) nodenet.ProblemReport {
	d.mu.Lock()
	defer d.mu.Unlock()
	if c.Whole || d.all == nil {
		d.all = map[netip.Prefix]bool{}
	}
	for _, r := range c.Put {
		d.all[r.Destination] = true
	}
	for _, destination := range c.Remove {
		delete(d.all, destination)
	}
	return nodenet.ProblemReport{}
}

func (d *destinations) len() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.all)
}

// learnRoutes begins what the node of an agent does to reach the pods of others, until ctx ends.
func (c *Carrier) learnRoutes(ctx context.Context, group *errgroup.Group, name string, api *rest.Config, o *nodeagent.Options, config *daemon.Config) error {
	switch c.routes {
	case routesByBlocks:
		config.RoutedNetwork, o.NodeNetwork = pool, strings.TrimSuffix(o.Socket, ".s")+".n"
		apply := func(nodenet.DesiredStateChange) nodenet.ProblemReport { return nodenet.ProblemReport{} }
		if strings.HasSuffix(name, "-0000") {
			apply = c.destinations.apply
		}
		group.Go(func() error { return nodenet.Serve(ctx, o.NodeNetwork, apply) })
	case routesByPods:
		client, err := cluster.New(cluster.NewRESTConfig(api, "pods"), nil)
		if err != nil {
			return err
		}
		group.Go(func() error { followPods(ctx, client); return nil })
	}
	return nil
}

// followPods watches every pod, and keeps the node of each address.
func followPods(ctx context.Context, client *cluster.Client) {
	nodes := map[netip.Addr]string{}
	put := func(pod *corev1.Pod) {
		if addr, err := netip.ParseAddr(pod.Status.PodIP); err == nil {
			nodes[addr] = strings.Clone(pod.Spec.NodeName)
		}
	}
	watch.StreamToFeed(ctx, client.Kube().Pods(driver.Namespace), &corev1.Pod{}, watch.Feed[*corev1.Pod]{
		Slim: func(pod *corev1.Pod) {
			pod.ManagedFields, pod.Annotations = nil, nil
			pod.Spec = corev1.PodSpec{NodeName: pod.Spec.NodeName}
		},
		Put: put,
		Remove: func(pod *corev1.Pod) {
			if addr, err := netip.ParseAddr(pod.Status.PodIP); err == nil {
				delete(nodes, addr)
			}
		},
		Replace: func(all []*corev1.Pod) {
			clear(nodes)
			for _, pod := range all {
				put(pod)
			}
		},
	})
}
