// Package readiness exports which nodes have a ready agent, Multus and controller. A daemon that is down cannot
// report that itself, and Multus serves no metrics, so the leader reads it from their pods.
package readiness

import (
	"context"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// These constants are the label of the chart's pods, and its values for the daemons.
const (
	componentLabel = "app.kubernetes.io/component"
	agent          = "agent"
	multus         = "multus"
	controller     = "controller"
)

// Config holds the settings of the duty.
type Config struct {
	// Namespace is the release's.
	Namespace string
	Registry  prometheus.Registerer
}

// Duty watches the daemons' pods, and exports their readiness. It exports nothing before the caches are filled, because
// every daemon would seem to be missing.
func (c Config) Duty(_ context.Context, t reconcile.Term) reconcile.Duty {
	pods := watch.New(t.Cluster.Kube().Pods(c.Namespace), &corev1.Pod{}, watch.Options[*corev1.Pod]{Slim: slim, Narrow: func(o *metav1.ListOptions) {
		o.LabelSelector = "app.kubernetes.io/name=holdfast," + componentLabel + " in (" + agent + "," + multus + "," + controller + ")"
	}})
	collector := metrics.NewComponents(func() metrics.Readiness { return judge(pods.All(), t.Nodes) })
	return reconcile.Duty{
		Feeds: []reconcile.Loop{pods.RunWithContext},
		Needs: []watch.Cache{pods, t.Nodes},
		Begin: func() error { return c.Registry.Register(collector) },
		Work:  []reconcile.Loop{func(ctx context.Context) { <-ctx.Done(); c.Registry.Unregister(collector) }},
	}
}

// slim reduces a pod to its component, its node, its phase and its condition Ready.
func slim(pod *corev1.Pod) {
	conditions := slices.DeleteFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type != corev1.PodReady })
	*pod = corev1.Pod{
		Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID, ResourceVersion: pod.ResourceVersion,
		Labels: map[string]string{componentLabel: pod.Labels[componentLabel]},
		Spec:   corev1.PodSpec{NodeName: cluster.NodeOfDaemonPod(pod)},
		Status: corev1.PodStatus{Phase: pod.Status.Phase, Conditions: slices.Clone(conditions)},
	}
}

// judge returns the daemons that should run, and whether they do. One ready pod is enough, because a node has two
// during a surge.
func judge(pods []*corev1.Pod, nodes watch.Informer[*corev1.Node]) metrics.Readiness {
	r := metrics.Readiness{Ready: map[metrics.ComponentOnNode]bool{}, SilentNodes: map[string]bool{}}
	for _, pod := range pods {
		at := metrics.ComponentOnNode{Component: pod.Labels[componentLabel], Node: pod.Spec.NodeName}
		_, nodeExists := nodes.Get(at.Node)
		outlivesNode := at.Node != "" && !nodeExists
		hasEnded := pod.Status.Phase == corev1.PodFailed || pod.Status.Phase == corev1.PodSucceeded
		isReplaced := hasEnded && at.Component == controller // A Deployment leaves its evicted pods behind.
		if !outlivesNode && !isReplaced {
			r.Ready[at] = r.Ready[at] || slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool { return c.Status == corev1.ConditionTrue })
		}
	}
	addMissingPods(r.Ready, nodes)
	for at := range r.Ready {
		if node, ok := nodes.Get(at.Node); ok && !cluster.IsKubeletReporting(node) {
			r.SilentNodes[at.Node] = true
		}
	}
	return r
}

// addMissingPods adds the daemons that have no pod where they should have one. Agent and Multus run on the same
// nodes, so a node with one of them needs both, unless no node has the chart's Multus. If no node has either, all
// nodes lack the agent.
func addMissingPods(ready map[metrics.ComponentOnNode]bool, nodes watch.Informer[*corev1.Node]) {
	served, needed := map[string]bool{}, map[string]bool{agent: true}
	for at := range ready {
		if at.Component != controller {
			served[at.Node], needed[at.Component] = true, true
		}
	}
	if len(served) == 0 {
		for _, node := range nodes.All() {
			served[node.Name] = true
		}
	}
	for node := range served {
		for component := range needed {
			if at := (metrics.ComponentOnNode{Component: component, Node: node}); !ready[at] {
				ready[at] = false
			}
		}
	}
}
