package manager

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

const (
	// StartupTaint is a taint that an autoscaler may put on new nodes. It keeps pods away until Holdfast and
	// Multus are ready on the node. A pod that started earlier would be attached to the wrong network.
	StartupTaint = "holdfast.dev/agent-not-ready"
	// minPodReadyDuration is how long the Holdfast and Multus pods must have been ready before the taint is
	// removed. Multus writes its configuration only after it has started.
	minPodReadyDuration = 5 * time.Second
)

// untaintReadyNodes is the duty that removes the startup taint from nodes that are ready for pods.
func (c *Controller) untaintReadyNodes(ctx context.Context, t reconcile.Term) reconcile.Duty {
	queue := reconcile.NewQueue[string](ctx, "nodes")
	queue.MinRequeueDelay = time.Second
	changed := func(_, is *corev1.Node) {
		if slices.ContainsFunc(is.Spec.Taints, isStartupTaint) {
			queue.Add(is.Name)
		}
	}
	untaint := func(ctx context.Context, name string) (again bool, err error) {
		node, ok := t.Nodes.Get(name)
		if !ok || !slices.ContainsFunc(node.Spec.Taints, isStartupTaint) {
			return false, nil
		}
		pods, err := c.Kube.Pods(c.Namespace).List(ctx, metav1.ListOptions{
			LabelSelector: "app.kubernetes.io/name=holdfast", FieldSelector: fields.OneTermEqualSelector("spec.nodeName", name).String(),
		})
		if err != nil {
			return false, fmt.Errorf("list the pods of this release on node %s: %w", name, err)
		}
		if !daemonPodsReady(pods.Items, time.Now()) {
			return true, nil
		}
		others := slices.DeleteFunc(slices.Clone(node.Spec.Taints), isStartupTaint)
		if _, err := kube.PatchField(ctx, c.Kube.Nodes(), node, "spec.taints", others); err != nil {
			return false, fmt.Errorf("remove the taint of node %s: %w", name, reconcile.WrapIfWriteConflict(err))
		}
		t.Log.Info("a new node is ready for pods", "node", name)
		return false, nil
	}
	return reconcile.Duty{
		Begin: func() error { return t.Nodes.On(changed, nil) },
		Work:  queue.Workers(1, t.Log, untaint),
	}
}

func isStartupTaint(t corev1.Taint) bool { return t.Key == StartupTaint }

// daemonPodsReady reports whether the agent is among the pods of a node, and every DaemonSet pod among them has been
// ready for minPodReadyDuration.
func daemonPodsReady(pods []corev1.Pod, now time.Time) bool {
	agent := false
	for i := range pods {
		owner := metav1.GetControllerOf(&pods[i])
		if owner == nil || owner.Kind != "DaemonSet" {
			continue
		}
		ready := slices.ContainsFunc(pods[i].Status.Conditions, func(c corev1.PodCondition) bool {
			return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue && now.Sub(c.LastTransitionTime.Time) >= minPodReadyDuration
		})
		if !ready {
			return false
		}
		agent = agent || pods[i].Labels["app.kubernetes.io/component"] == "agent"
	}
	return agent
}
