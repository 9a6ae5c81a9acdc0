package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func readyPod(component, node string) *corev1.Pod {
	return &corev1.Pod{
		Namespace: "kube-system", Name: component + "-" + node,
		Spec:   corev1.PodSpec{NodeName: node, Containers: []corev1.Container{{Name: component, Image: "registry:5000/holdfast:1.2@sha256:0123"}}},
		Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}},
	}
}

// soundCluster has the nodes a and b, and the controller on a.
func soundCluster() *Cluster {
	c := &Cluster{
		Pods: map[string][]*corev1.Pod{Controller: {readyPod(Controller, "a")}}, Leader: "controller-a", HasSeenLease: true,
		Webhook:      WebhookTrial{IsConfigured: true, Answers: true, CertificateEnds: time.Unix(1e9, 0)},
		Coordinators: []*v2beta1.SpiderCoordinator{{Status: v2beta1.CoordinatorStatus{Phase: v2beta1.CoordinatorSynced}}},
	}
	for _, name := range []string{"a", "b"} {
		c.Nodes = append(c.Nodes, &corev1.Node{
			Name: name, Labels: map[string]string{"name": name},
			Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}},
		})
	}
	for _, component := range []string{Agent, Multus} {
		c.Pods[component] = []*corev1.Pod{readyPod(component, "a"), readyPod(component, "b")}
		c.Sets = append(c.Sets, &appsv1.DaemonSet{
			Namespace: "kube-system", Name: component, Labels: map[string]string{"app.kubernetes.io/name": "holdfast", ComponentLabel: component}})
	}
	return c
}

func TestStatusSaysWhatFailsAndWhere(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*Cluster)
		fails  bool
		says   string
	}{
		"sound":        {func(*Cluster) {}, false, "agent ok 2/2 1.2 ; multus ok 2/2 1.2 the thin plugin; controller ok 1/1 1.2 the leader is on a; webhook ok"},
		"two versions": {func(c *Cluster) { c.Pods[Agent][1].Spec.Containers[0].Image = "holdfast@sha256:0123456789abcdef" }, false, "1.2 (1), sha256:0123456789ab (1)"},
		"crash": {func(c *Cluster) {
			c.Pods[Agent][1].Status = corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{
				Name: "agent", State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}},
				LastTerminationState: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 1, Reason: "Error", Message: "starts\nport in use\n"}},
			}}}
		}, true, "b agent: container agent has ended with code 1 (Error: port in use): see kubectl -n kube-system logs agent-b -c agent"},
		"second container": {func(c *Cluster) {
			c.Pods[Multus][1].Status = corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{
				{Name: "config", State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}},
				{Name: "multus", State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "ErrImagePull"}}},
			}}
		}, true, "b multus: container multus waits: ErrImagePull"},
		"no pod": {func(c *Cluster) { c.Pods[Multus] = c.Pods[Multus][:1] }, true, "b multus: it has no pod"},
		"dead node": {func(c *Cluster) {
			c.Nodes[1].Status.Conditions[0].Status, c.Pods[Agent][1].Status.Conditions = "Unknown", nil
		}, true, "b agent: the node is down"},
		"surge": {func(c *Cluster) {
			c.Pods[Multus] = append(c.Pods[Multus], &corev1.Pod{Name: "next", Spec: c.Pods[Multus][0].Spec})
		}, false, "a multus: pod next is not ready"},
		"node left out": {func(c *Cluster) {
			c.Sets[0].Spec.Template.Spec.NodeSelector, c.Pods[Agent] = map[string]string{"name": "a"}, c.Pods[Agent][:1]
		}, false, "b agent: the nodeSelector, affinity or tolerations of DaemonSet agent leave the node out"},
		"all nodes left out": {func(c *Cluster) {
			c.Sets[0].Spec.Template.Spec.NodeSelector, c.Pods[Agent] = map[string]string{"name": "none"}, nil
		}, true, "agent failing 0/2"},
		"only the CRDs": {func(c *Cluster) { c.Sets, c.Pods = nil, nil }, true, "a agent: there is no DaemonSet for it"},
		"rollout": {func(c *Cluster) {
			c.Sets[0].Status = appsv1.DaemonSetStatus{DesiredNumberScheduled: 2, CurrentNumberScheduled: 2, UpdatedNumberScheduled: 1}
		}, true, "a rollout is under way, with 1 of 2 nodes left"},
		"pilot": {func(c *Cluster) {
			c.Sets[0].Status.CurrentNumberScheduled, c.Sets[0].Spec.UpdateStrategy.Type = 2, appsv1.OnDeleteDaemonSetStrategyType
		}, false, "agent ok"},
		"no Multus":            {func(c *Cluster) { c.Sets, c.Pods[Multus] = c.Sets[:1], nil }, false, "multus off"},
		"another Multus":       {func(c *Cluster) { c.Sets[1].Name, c.Sets[1].Labels = "kube-multus-ds", nil }, false, "DaemonSet kube-system/kube-multus-ds"},
		"a program for Multus": {func(c *Cluster) { c.Sets[1].Name, c.Sets[1].Labels, c.Pods[Multus] = "multus-networkpolicy", nil, nil }, false, "multus off"},
		"no leader":            {func(c *Cluster) { c.Leader = "gone" }, true, "no ready pod is the leader"},
		"no controller":        {func(c *Cluster) { c.Pods[Controller], c.Webhook.Answers = nil, false }, true, "no controller is ready to serve it"},
		"slow webhook":         {func(c *Cluster) { c.Webhook.Answers, c.Webhook.TimedOut = false, true }, false, "it has not answered in time"},
		"firewall":             {func(c *Cluster) { c.Webhook.Answers = false }, true, "the API server does not reach it"},
		"old certificate":      {func(c *Cluster) { c.Webhook.Answers, c.Now = false, time.Unix(2e9, 0) }, true, "no valid certificate"},
		"unknown CIDRs":        {func(c *Cluster) { c.Coordinators[0].Status = v2beta1.CoordinatorStatus{Reason: "no pod CIDR"} }, true, "no pod CIDR"},
		"hidden pods":          {func(c *Cluster) { c.Pods[Agent], c.Unread = nil, map[string]string{Agent: "forbidden"} }, false, "agent unknown 0/0  forbidden"},
	} {
		c := soundCluster()
		test.change(c)
		report := Judge(c)
		var lines []string
		for _, c := range report.Components {
			lines = append(lines, fmt.Sprintf("%s %s %d/%d %s %s", c.Name, c.Verdict, c.Ready, c.Wanted, c.FormatVersions(), c.Detail))
		}
		for _, lack := range report.Nodes {
			lines = append(lines, lack.Node+" "+lack.Component+": "+lack.Why)
		}
		if text := strings.Join(lines, "; "); report.Has(Failing) != test.fails || !strings.Contains(text, test.says) {
			t.Errorf("%s: want failing=%t and %q: %s", name, test.fails, test.says, text)
		}
	}
}
