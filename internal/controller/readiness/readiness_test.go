package readiness_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/controller/readiness"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memtest"
)

func TestMain(m *testing.M) {
	memtest.PrepareProcess()
	os.Exit(m.Run())
}

// pod returns a pod of the chart from its component, node and state.
func pod(name, text string) *corev1.Pod {
	words := strings.Fields(text)
	p := &corev1.Pod{Namespace: "kube-system", Name: name, Labels: map[string]string{
		"app.kubernetes.io/name": "holdfast", "app.kubernetes.io/component": words[0],
	}}
	p.Spec.NodeName = words[1]
	p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Status: corev1.ConditionTrue}}
	switch words[2] {
	case "ready":
		p.Status.Conditions = append(p.Status.Conditions, corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionTrue})
	case "evicted":
		p.Status.Phase = corev1.PodFailed
	case "pending":
		p.Spec.NodeName = ""
	case "foreign":
		p.Namespace = "default"
	case "unscheduled":
		p.Spec = corev1.PodSpec{Affinity: &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
			NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchFields: []corev1.NodeSelectorRequirement{{Key: "metadata.name", Operator: "In", Values: words[1:2]}}}},
		}}}}
	}
	return p
}

func TestLeaderSaysWhichNodeLacksWhichDaemon(t *testing.T) {
	suite := memtest.NewSuite(t, nil)
	for _, test := range []struct {
		name string
		pods []string
		want string
	}{
		{"SomeNodesWithoutMultus", []string{"agent a ready"}, "agent a 1"},
		{"NotReady", []string{"agent a ready", "multus a starting", "controller b starting"}, "agent a 1, controller b 0, multus a 0"},
		{"Surge", []string{"agent a ready", "multus a ready", "multus a starting"}, "agent a 1, multus a 1"},
		{"MissingPods", []string{"agent a ready", "multus b ready"}, "agent a 1, agent b 0, multus a 0, multus b 1"},
		{"NoAgentAtAll", []string{"controller a ready"}, "agent a 0, agent b 0, agent dead 0, controller a 1, dead 1"},
		{"NoRoomOnTheNode", []string{"agent a unscheduled"}, "agent a 0"},
		{"NoNodeForAReplica", []string{"agent a ready", "controller - pending"}, "agent a 1, controller (none) 0"},
		{"NodeIsDown", []string{"agent dead starting"}, "agent dead 0, dead 1"},
		{"PodsThatDoNotCount", []string{"agent a ready", "agent deleted starting", "controller b evicted", "agent b foreign", "job b starting"}, "agent a 1"},
	} {
		suite.Run(t, test.name, func(t *testing.T, c *memtest.Cluster) {
			for name, status := range map[string]corev1.ConditionStatus{"a": "True", "b": "False", "dead": "Unknown"} {
				c.Put("nodes", &corev1.Node{Name: name, Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: status}}}})
			}
			for i, text := range test.pods {
				c.Put("pods", pod(fmt.Sprint("pod-", i), text))
			}
			client := apitest.Must[*cluster.Client](t)(cluster.New(c.Config(), nil))
			nodes, registry := reconcile.NewSlimCache(client.Kube().Nodes(), &corev1.Node{}, nil, nil), prometheus.NewRegistry()
			ctx, resign := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() { nodes.RunWithContext(ctx) })
			term := reconcile.Term{Cluster: client, Caches: &reconcile.Caches{Nodes: nodes}}
			running.Go(func() {
				apitest.Check(t, readiness.Config{Namespace: "kube-system", Registry: registry}.Duty(ctx, term).Run(ctx))
			})
			time.Sleep(time.Second)
			if got := scrape(t, registry); got != test.want {
				t.Errorf("the leader exports %q, want %q", got, test.want)
			}
			resign()
			running.Wait()
			if got := scrape(t, registry); got != "" {
				t.Errorf("a former leader exports %q", got)
			}
		})
	}
}

// scrape returns the labels and the value of each series.
func scrape(t *testing.T, registry *prometheus.Registry) string {
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var series []string
	for _, family := range families {
		for _, m := range family.GetMetric() {
			text := ""
			for _, label := range m.GetLabel() {
				text += label.GetValue() + " "
			}
			series = append(series, fmt.Sprint(text, m.GetGauge().GetValue()))
		}
	}
	return strings.Join(series, ", ")
}
