package charts_test

import (
	"slices"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
	scheduling "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"
)

const controlPlaneRole = "node-role.kubernetes.io/control-plane"

// linuxNode returns a node that has these keys as taints. It is of the control plane if it has that taint.
func linuxNode(name string, taints ...string) *corev1.Node {
	node := &corev1.Node{Name: name, Labels: map[string]string{corev1.LabelOSStable: "linux"}}
	for _, key := range taints {
		node.Spec.Taints = append(node.Spec.Taints, corev1.Taint{Key: key, Effect: corev1.TaintEffectNoSchedule})
		if key == controlPlaneRole {
			node.Labels[key] = ""
		}
	}
	return node
}

// bestNodes returns the nodes that admit a pod and that it prefers most, by the scheduler's library.
func bestNodes(t *testing.T, pod corev1.PodSpec, nodes ...*corev1.Node) (best []string) {
	t.Helper()
	var terms []corev1.PreferredSchedulingTerm
	if pod.Affinity != nil && pod.Affinity.NodeAffinity != nil {
		terms = pod.Affinity.NodeAffinity.PreferredDuringSchedulingIgnoredDuringExecution
	}
	preferred, err := nodeaffinity.NewPreferredSchedulingTerms(terms)
	if err != nil {
		t.Fatal(err)
	}
	var highest int64
	for _, node := range nodes {
		matches, err := nodeaffinity.GetRequiredNodeAffinity(&corev1.Pod{Spec: pod}).Match(node)
		if err != nil {
			t.Fatal(err)
		}
		_, repelled := scheduling.FindMatchingUntoleratedTaint(klog.Background(), node.Spec.Taints, pod.Tolerations, nil, false)
		switch score := preferred.Score(node); {
		case !matches || repelled:
		case score > highest:
			best, highest = []string{node.Name}, score
		case score == highest:
			best = append(best, node.Name)
		}
	}
	return best
}

// schedulingClaims are about the controller and the jobs as Argo CD and the plain manifest have them.
func schedulingClaims(t *testing.T, c *chart) {
	worker, controlPlane := linuxNode("worker"), linuxNode("control-plane", controlPlaneRole)
	down := linuxNode("down", controlPlaneRole, corev1.TaintNodeUnreachable)
	for name, cluster := range map[string]struct {
		nodes []*corev1.Node
		want  string
	}{
		"they prefer the control plane":            {[]*corev1.Node{worker, controlPlane}, "control-plane"},
		"a cluster without one still gets them":    {[]*corev1.Node{worker}, "worker"},
		"they avoid a node that is down":           {[]*corev1.Node{down, worker}, "worker"},
		"they avoid a node that is drained":        {[]*corev1.Node{linuxNode("drained", corev1.TaintNodeUnschedulable), worker}, "worker"},
		"they start on a node that waits for them": {[]*corev1.Node{linuxNode("new", corev1.TaintNodeNotReady, "holdfast.dev/agent-not-ready")}, "new"},
	} {
		claim(t, name, func(t *testing.T) {
			for _, key := range []string{controller, awaitJob, certificateJob} {
				equal(t, "nodes of "+key, bestNodes(t, c.render(t).pod(t, key), cluster.nodes...), []string{cluster.want})
			}
		})
	}
	claim(t, "one pod has the controller's rights", func(t *testing.T) {
		r := c.render(t)
		equal(t, "replicas", get[appsv1.Deployment](t, r, controller).Spec.Replicas, new(int32(1)))
		equal(t, "there is a DaemonSet", slices.Contains(r.keys(""), namedControllers), false)
	})
	claim(t, "the controller leaves a node that goes down", func(t *testing.T) {
		var seconds []*int64
		for _, toleration := range c.render(t).pod(t, controller).Tolerations {
			if toleration.ToleratesTaint(klog.Background(), &corev1.Taint{Key: corev1.TaintNodeUnreachable, Effect: corev1.TaintEffectNoExecute}, false) {
				seconds = append(seconds, toleration.TolerationSeconds)
			}
		}
		equal(t, "tolerationSeconds", seconds, []*int64{new(int64(30))})
	})
	claim(t, "a new pod can follow the old one on its node", func(t *testing.T) {
		r := c.render(t)
		equal(t, "maxSurge", get[appsv1.Deployment](t, r, controller).Spec.Strategy.RollingUpdate.MaxSurge, new(intstr.FromInt32(0)))
		equal(t, "ports that the scheduler reserves", r.container(t, controller, "controller").Ports, nil)
	})
	claim(t, "probes, Prometheus and the webhook's Service find the pod", func(t *testing.T) {
		r := c.render(t, "global.metricsAuthorization=true,spiderpoolController.httpPort=5730")
		container := r.container(t, controller, "controller")
		equal(t, "the port of the liveness probe", container.LivenessProbe.HTTPGet.Port, intstr.FromInt32(5730))
		equal(t, "the port of the readiness probe", container.ReadinessProbe.HTTPGet.Port, intstr.FromInt32(5730))
		equal(t, "named ports", r.container(t, controller, "ports").Ports, []corev1.ContainerPort{{Name: "http", ContainerPort: 5730}, {Name: "metrics", ContainerPort: 5721}})
		selector := labels.SelectorFromSet(get[corev1.Service](t, r, "Service/holdfast-webhook").Spec.Selector)
		equal(t, "the Service selects it", selector.Matches(labels.Set(get[appsv1.Deployment](t, r, controller).Spec.Template.Labels)), true)
	})
	claim(t, "a toleration with a key stays", func(t *testing.T) {
		pod := c.render(t, `--set-json=spiderpoolController.tolerations=[{"key":"own","operator":"Exists"},{"operator":"Exists"}]`).pod(t, controller)
		equal(t, "nodes", bestNodes(t, pod, linuxNode("own", "own"), linuxNode("other", "other")), []string{"own"})
	})
	claim(t, "each node that the values name has a controller", func(t *testing.T) {
		r := c.render(t, `--set-json=spiderpoolController.nodeSelector={"`+controlPlaneRole+`":""}`)
		equal(t, "nodes", bestNodes(t, r.pod(t, namedControllers), worker, controlPlane, down), []string{"control-plane", "down"})
		equal(t, "there is a Deployment", slices.Contains(r.keys(""), controller), false)
	})
}
