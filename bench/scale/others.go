package main

import (
	"context"
	"fmt"
	"net/netip"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-ipam/holdfast/bench/driver"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// firstOther is the address of the first pod on a node without an agent.
const firstOther = "10.72.0.0"

// addOthers adds nodes without agents, and their pods (--others). What an agent of the run knows of
// other nodes then has the size that it has in a large cluster. With pods, Pod objects are there too.
func (l *lab) addOthers(ctx context.Context, nodes, podsEach int, pods bool) error {
	client, err := cluster.New(cluster.NewRESTConfig(l.server.Config(), "others"), nil)
	if err != nil {
		return err
	}
	via := func(i int) netip.Addr { return nodeAddress(len(l.nodes) + i) }
	byUID := make(map[string]int, nodes)
	for i := range nodes {
		uid, err := l.CreateNode(ctx, otherName(i))
		if err != nil {
			return err
		}
		byUID[uid] = i
	}
	client.KeepRoutes(cluster.RouteLabelFuncs{
		Routed: func(b *lease.Block, _ lease.Set) lease.Set { return b.Leased() },
		Via:    func(_ netip.Prefix, uid string) (netip.Addr, bool) { return via(byUID[uid]), true },
	})
	var group errgroup.Group
	group.SetLimit(crew)
	for uid, i := range byUID {
		node := lease.Node{Name: otherName(i), UID: uid}
		group.Go(func() error { return l.fill(ctx, client, node, i, podsEach, pods) })
	}
	return group.Wait()
}

func otherName(i int) string { return fmt.Sprintf("other-%04d", i) }

// fill gives a node its leases, and its pods their addresses.
func (l *lab) fill(ctx context.Context, client *cluster.Client, node lease.Node, i, podsEach int, pods bool) error {
	blocks := (podsEach + lease.Size - 1) / lease.Size
	for left, at := podsEach, i*blocks; left > 0; left, at = left-lease.Size, at+1 {
		b, err := lease.NewBlock(lease.BlockOf(after(netip.MustParseAddr(firstOther), at*lease.Size)))
		if err != nil {
			return err
		}
		b.Claim(node, lease.Set(1<<min(left, lease.Size)-1))
		if b, err = client.PutBlock(ctx, b); err != nil {
			return err
		}
		for o := range b.Leased().Offsets() {
			if !pods {
				break
			}
			name := fmt.Sprintf("%s-%d-%d", node.Name, at, o)
			if _, err := l.CreatePod(ctx, driver.Pod{Name: name, Node: node.Name}); err != nil {
				return err
			}
			if err := l.ReportPod(ctx, name, b.Addr(o)); err != nil {
				return err
			}
		}
	}
	return nil
}

// after returns the IPv4 address that lies n behind another one.
func after(addr netip.Addr, n int) netip.Addr {
	a := addr.As4()
	n += int(a[0])<<24 | int(a[1])<<16 | int(a[2])<<8 | int(a[3])
	return netip.AddrFrom4([4]byte{byte(n >> 24), byte(n >> 16), byte(n >> 8), byte(n)})
}
