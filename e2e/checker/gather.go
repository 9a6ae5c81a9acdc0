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
	"github.com/holdfast-ipam/holdfast/internal/feature/audit"
)

// Gather collects the records of every source. audit.Snapshot.Unseen lists the
// records that it cannot read or parse.
func Gather(ctx context.Context, c *cluster.Cluster) audit.Snapshot {
	nodes, err := c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	hosts, errs := make([]audit.Host, len(nodes.Items)), make([]error, len(nodes.Items))
	var asked sync.WaitGroup
	for i := range nodes.Items {
		asked.Go(func() { hosts[i], errs[i] = hearNode(ctx, c, &nodes.Items[i]) })
	}
	asked.Wait()
	s := GatherObjects(ctx, c)
	if isSeen(&s, "nodes", err) {
		s.Hosts = hosts
	}
	for i, err := range errs {
		isSeen(&s, "node "+nodes.Items[i].Name, err)
	}
	config, err := c.Kube.CoreV1().ConfigMaps(cluster.Namespace).Get(ctx, "spiderpool-conf", metav1.GetOptions{})
	if isSeen(&s, "settings", err) {
		isSeen(&s, "settings", s.ParseAgentSettings(config.Data["conf.yml"]))
	}
	return s
}

// GatherObjects collects only the records of the API server: pods, StatefulSets, endpoints, pools and blocks. The
// caller adds hosts and settings, because it knows where sandboxes and journals are.
func GatherObjects(ctx context.Context, c *cluster.Cluster) (s audit.Snapshot) {
	if list, err := c.Kube.CoreV1().Pods("").List(ctx, metav1.ListOptions{}); isSeen(&s, "pods", err) {
		s.AddPods(pointersTo(list.Items))
	}
	if list, err := c.Kube.AppsV1().StatefulSets("").List(ctx, metav1.ListOptions{}); isSeen(&s, "StatefulSets", err) {
		s.AddStatefulSets(pointersTo(list.Items))
	}
	if list, err := c.CRDs.Endpoints("").List(ctx, metav1.ListOptions{}); isSeen(&s, "endpoints", err) {
		s.AddEndpoints(pointersTo(list.Items))
	}
	if list, err := c.CRDs.IPPools().List(ctx, metav1.ListOptions{}); isSeen(&s, "pools", err) {
		s.SetPools(pointersTo(list.Items))
	}
	if list, err := c.CRDs.IPBlocks().List(ctx, metav1.ListOptions{}); isSeen(&s, "blocks", err) {
		s.AddBlocks(pointersTo(list.Items))
	}
	return s
}

// isSeen records an error in the snapshot, and reports whether there was none.
func isSeen(s *audit.Snapshot, what string, err error) bool {
	if err != nil {
		s.Unseen = append(s.Unseen, fmt.Sprintf("%s: %v", what, err))
	}
	return err == nil
}

func pointersTo[T any](items []T) (all []*T) {
	for i := range items {
		all = append(all, &items[i])
	}
	return all
}
