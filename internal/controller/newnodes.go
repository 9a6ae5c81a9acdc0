package controller

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

const (
	// StartupTaint is a taint with which an autoscaler may create nodes. Until the first pods of Holdfast and Multus are
	// ready there, other pods would start in another network than the one that they ask for.
	StartupTaint = "holdfast.dev/agent-not-ready"
	// settled is how long these pods have to be ready: Multus writes its configuration when it has started.
	settled = 5 * time.Second
)

// admitNodes removes the taint of nodes that are ready for pods, until ctx ends.
func (c *Controller) admitNodes(ctx context.Context, caches *reconcile.Caches, log *slog.Logger) {
	queue := reconcile.NewQueue[string]("nodes")
	queue.MinPause = time.Second
	err := caches.Nodes.On(func(_, is *corev1.Node) {
		if slices.ContainsFunc(is.Spec.Taints, isStartupTaint) {
			queue.Add(is.Name)
		}
	}, func(*corev1.Node) {})
	if err != nil {
		log.Error("cannot begin", "err", err)
		return
	}
	queue.Work(ctx, 1, log, func(ctx context.Context, name string) (again bool, err error) {
		node, ok := caches.Nodes.Get(name)
		if !ok || !slices.ContainsFunc(node.Spec.Taints, isStartupTaint) {
			return false, nil
		}
		pods, err := c.Kube.Pods(c.Namespace).List(ctx, metav1.ListOptions{
			LabelSelector: "app.kubernetes.io/name=holdfast", FieldSelector: fields.OneTermEqualSelector("spec.nodeName", name).String(),
		})
		if err != nil {
			return false, fmt.Errorf("list the pods of this release on node %s: %w", name, err)
		}
		if !areReady(pods.Items, time.Now()) {
			return true, nil
		}
		others := slices.DeleteFunc(slices.Clone(node.Spec.Taints), isStartupTaint)
		if _, err := kube.Patch(ctx, c.Kube.Nodes(), node, "spec.taints", others); err != nil {
			return false, fmt.Errorf("remove the taint of node %s: %w", name, reconcile.WriteError(err))
		}
		log.Info("a new node is ready for pods", "node", name)
		return false, nil
	})
}

func isStartupTaint(t corev1.Taint) bool { return t.Key == StartupTaint }

// areReady reports whether the pods of the DaemonSets on a node are there and ready.
func areReady(pods []corev1.Pod, now time.Time) bool {
	agent := false
	for i := range pods {
		owner := metav1.GetControllerOf(&pods[i])
		if owner == nil || owner.Kind != "DaemonSet" {
			continue
		}
		ready := slices.ContainsFunc(pods[i].Status.Conditions, func(c corev1.PodCondition) bool {
			return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue && now.Sub(c.LastTransitionTime.Time) >= settled
		})
		if !ready {
			return false
		}
		agent = agent || pods[i].Labels["app.kubernetes.io/component"] == "agent"
	}
	return agent
}
