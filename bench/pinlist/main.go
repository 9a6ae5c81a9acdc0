// Command pinlist measures what it would cost the API server to find the pins of a name by a label of their blocks, beside the
// requests that a pod makes now. model/README.md has the results.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/bench/process"
	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

const calls = 200

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, "pinlist:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "pinlist")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	server, err := apitest.Open(ctx, dir)
	if err != nil {
		return err
	}
	defer server.Close()
	api, err := cluster.New(cluster.NewRESTConfig(server.Config(), "pinlist"), nil)
	if err != nil {
		return err
	}
	created := 0
	for _, blocks := range []int{100, 1000, 10000} {
		var group errgroup.Group
		for group.SetLimit(16); created < blocks; created++ {
			b := labelledBlock(created)
			group.Go(func() error { _, err := api.Kinds().IPBlocks().Create(ctx, b, metav1.CreateOptions{}); return err })
		}
		if err := cmp.Or(group.Wait(), measureAll(ctx, server, api, blocks)); err != nil {
			return err
		}
	}
	return nil
}

// labelledBlock returns the nth block, with one pin and its label.
func labelledBlock(n int) *v1alpha1.IPBlock {
	b, _ := lease.NewBlock(lease.BlockOf(netip.AddrFrom4([4]byte{10, byte(n >> 8), byte(n), 0})))
	b.Hold(b.Addr(1), lease.Identity{Namespace: "default", Pod: fmt.Sprint("web-", n), Interface: "eth0"})
	labels := map[string]string{fmt.Sprint("pin.holdfast.dev/web-", n): ""}
	return &v1alpha1.IPBlock{Name: b.Name(), Labels: labels, Spec: ipblock.Encode(&b)}
}

func measureAll(ctx context.Context, server *apitest.Server, api *cluster.Client, blocks int) error {
	b, err := api.Block(ctx, labelledBlock(0).Name)
	if err != nil {
		return err
	}
	e := lease.Endpoint{Namespace: "default", Pod: fmt.Sprint("web-", blocks), Node: "a", Sticky: true}
	read := func() error { _, err := api.Endpoint(ctx, "default", "new-0"); return cluster.IgnoreNotFound(err) }
	pin := func() (err error) { b, err = api.PutBlock(ctx, b); return err }
	point := func() (err error) { e, err = api.PutEndpoint(ctx, e); return err }
	list := func() error {
		_, err := api.Kinds().IPBlocks().List(ctx, metav1.ListOptions{LabelSelector: "pin.holdfast.dev/new-0"})
		return err
	}
	return errors.Join(
		measure(server, blocks, "list", list),
		measure(server, blocks, "read, two writes", read, pin, point),
		measure(server, blocks, "read, list, two writes", read, list, pin, point))
}

// measure prints the mean processor time of API server and etcd for some requests, and their median duration.
func measure(server *apitest.Server, blocks int, name string, requests ...func() error) error {
	pids := []int{server.API().PID(), server.Etcd().PID()}
	before, err := process.CPUSeconds(pids)
	var took []time.Duration
	for range calls {
		began := time.Now()
		for _, request := range requests {
			err = cmp.Or(err, request())
		}
		took = append(took, time.Since(began))
	}
	after, unread := process.CPUSeconds(pids)
	slices.Sort(took)
	fmt.Printf("%6d blocks  %-24s %6.1f ms of processor time, %s\n", blocks, name, (after-before)*1000/calls, took[calls/2].Round(100*time.Microsecond))
	return cmp.Or(err, unread)
}
