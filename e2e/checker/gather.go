// Package checker checks a cluster against the promises of Holdfast. [Gather] takes a snapshot of the
// cluster's records, with the output of `ip addr` inside every pod's network namespace. Package audit
// compares these records.
package checker

import (
	"context"
	"fmt"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/e2e/cluster"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/audit"
)

// Gather collects the records of every source. audit.Snapshot.Unseen lists the
// records that it cannot read or parse.
func Gather(ctx context.Context, c *cluster.Cluster) audit.Snapshot {
	g := gatherer{cluster: c}
	g.nodes(ctx)
	g.pods(ctx)
	g.statefulSets(ctx)
	g.endpoints(ctx)
	g.pools(ctx)
	g.blocks(ctx)
	g.settings(ctx)
	return g.snapshot
}

type gatherer struct {
	cluster  *cluster.Cluster
	snapshot audit.Snapshot
}

func (g *gatherer) unseen(what string, err error) {
	g.snapshot.Unseen = append(g.snapshot.Unseen, fmt.Sprintf("%s: %v", what, err))
}

// missing records that a list could not be read. The audit skips the rules that need the list.
func (g *gatherer) missing(list audit.ResourceKindSet, what string, err error) {
	g.snapshot.Missing |= list
	g.unseen(what, err)
}

func (g *gatherer) nodes(ctx context.Context) {
	list, err := g.cluster.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		g.missing(audit.KindNodes, "nodes", err)
		return
	}
	g.snapshot.Nodes = make([]audit.Node, len(list.Items))
	errs := make([]error, len(list.Items))
	var asked sync.WaitGroup
	for i := range list.Items {
		asked.Go(func() { g.snapshot.Nodes[i], errs[i] = hearNode(ctx, g.cluster, &list.Items[i]) })
	}
	asked.Wait()
	for i, err := range errs {
		if err != nil {
			g.unseen("node "+list.Items[i].Name, err)
		}
	}
}

func (g *gatherer) pods(ctx context.Context) {
	list, err := g.cluster.Kube.CoreV1().Pods("").List(ctx, metav1.ListOptions{})
	if err != nil {
		g.missing(audit.KindPods, "pods", err)
		return
	}
	for i := range list.Items {
		pod, err := audit.ConvertPod(&list.Items[i])
		if err != nil {
			g.unseen("pod "+pod.Namespace+"/"+pod.Name, err)
		}
		g.snapshot.Pods = append(g.snapshot.Pods, pod)
	}
}

func (g *gatherer) statefulSets(ctx context.Context) {
	list, err := g.cluster.Kube.AppsV1().StatefulSets("").List(ctx, metav1.ListOptions{})
	if err != nil {
		g.missing(audit.KindStatefulSets, "StatefulSets", err)
		return
	}
	for i := range list.Items {
		g.snapshot.StatefulSets = append(g.snapshot.StatefulSets, audit.ConvertStatefulSet(&list.Items[i]))
	}
}

func (g *gatherer) endpoints(ctx context.Context) {
	list, err := g.cluster.CRDs.Endpoints("").List(ctx, metav1.ListOptions{})
	if err != nil {
		g.missing(audit.KindEndpoints, "endpoints", err)
		return
	}
	for i := range list.Items {
		endpoint, err := audit.ConvertEndpoint(&list.Items[i])
		if err != nil {
			g.unseen("endpoint "+endpoint.Namespace+"/"+endpoint.Name, err)
		}
		g.snapshot.Endpoints = append(g.snapshot.Endpoints, endpoint)
	}
}

func (g *gatherer) pools(ctx context.Context) {
	list, err := g.cluster.CRDs.IPPools().List(ctx, metav1.ListOptions{})
	if err != nil {
		g.missing(audit.KindPools, "pools", err)
		return
	}
	for i := range list.Items {
		pool, err := audit.ConvertPool(&list.Items[i])
		if err != nil {
			g.unseen("pool "+list.Items[i].Name, err)
			continue
		}
		g.snapshot.Pools = append(g.snapshot.Pools, pool)
	}
}

func (g *gatherer) blocks(ctx context.Context) {
	list, err := g.cluster.CRDs.IPBlocks().List(ctx, metav1.ListOptions{})
	if err != nil {
		g.missing(audit.KindBlocks, "blocks", err)
		return
	}
	for i := range list.Items {
		block, err := audit.ConvertBlock(&list.Items[i])
		if err != nil {
			g.unseen("block "+block.Name, err)
		}
		g.snapshot.Blocks = append(g.snapshot.Blocks, block)
	}
}

// settings reads the agents' setting for StatefulSets.
func (g *gatherer) settings(ctx context.Context) {
	config, err := g.cluster.Kube.CoreV1().ConfigMaps(cluster.Namespace).Get(ctx, "spiderpool-conf", metav1.GetOptions{})
	if err != nil {
		g.unseen("settings", err)
		return
	}
	if err := g.snapshot.ParseAgentSettings(config.Data["conf.yml"]); err != nil {
		g.unseen("settings", err)
	}
}
