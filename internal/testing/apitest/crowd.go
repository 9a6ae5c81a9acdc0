package apitest

import (
	"context"
	"fmt"
	"net/netip"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Crowd has the objects of many pods, as agents leave them: pools, pods, their endpoints, and blocks that
// the nodes lease. All are named crowd-0, crowd-1 and so on.
type Crowd struct {
	Namespace string
	// Nodes exist. Each gets a block of pods in turn.
	Nodes []lease.Node
	// Pools is at most 256, and has room for the pods: 16 in each.
	Pools, Pods int
}

// Create creates the objects.
func (c *Crowd) Create(ctx context.Context, api *cluster.Client) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(32)
	for i := range c.Pools {
		group.Go(func() error {
			_, err := api.Kinds().IPPools().Create(ctx, &v2beta1.SpiderIPPool{
				Name: fmt.Sprintf("crowd-%d", i),
				Spec: v2beta1.IPPoolSpec{Subnet: fmt.Sprintf("10.80.%d.0/24", i), IPs: v2beta1.Ranges{fmt.Sprintf("10.80.%d.1-10.80.%d.250", i, i)}, Default: true},
			}, metav1.CreateOptions{})
			return err
		})
	}
	for first := 0; first < c.Pods; first += lease.Size {
		group.Go(func() error { return c.createBlock(ctx, api, first) })
	}
	return group.Wait()
}

// createBlock creates the pods of one block.
func (c *Crowd) createBlock(ctx context.Context, api *cluster.Client, first int) error {
	pool := first / lease.Size
	node := c.Nodes[pool%len(c.Nodes)]
	block, err := lease.NewBlock(lease.BlockOf(netip.AddrFrom4([4]byte{10, 80, byte(pool), 16})))
	if err != nil {
		return err
	}
	block.Claim(node, 1<<lease.Size-1)
	if _, err := api.PutBlock(ctx, block); err != nil {
		return err
	}
	for i := range min(lease.Size, c.Pods-first) {
		name := fmt.Sprintf("crowd-%d", first+i)
		pod, err := api.Kube().Pods(c.Namespace).Create(ctx, &corev1.Pod{
			Name: name,
			Spec: corev1.PodSpec{NodeName: node.Name, Containers: []corev1.Container{{Name: "main", Image: "none"}}},
		}, metav1.CreateOptions{})
		if err != nil {
			return err
		}
		detail, err := cluster.AddressConfig{Pool: fmt.Sprintf("crowd-%d", pool), Prefix: netip.PrefixFrom(block.Addr(i), 24)}.Encode()
		if err != nil {
			return err
		}
		_, err = api.PutEndpoint(ctx, lease.Endpoint{
			Namespace: c.Namespace, Pod: name, PodUID: string(pod.UID), Node: node.Name, OwnerKind: "Pod", OwnerName: name,
			Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: block.Addr(i), Detail: detail}},
		})
		if err != nil {
			return err
		}
	}
	return nil
}
