package command

import (
	"context"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/affinity"
	"github.com/holdfast-ipam/holdfast/internal/why"
)

func TestWhyExplainsAPodThatIsPendingForItsAffinity(t *testing.T) {
	c := newCluster(t, "pending")
	for _, name := range []string{"pending-a", "pending-b"} {
		c.createNode(name, 0)
		t.Cleanup(func() { c.must(c.kube.CoreV1().Nodes().Delete(context.Background(), name, metav1.DeleteOptions{})) })
	}
	spec := v2beta1.IPPoolSpec{Subnet: "10.152.0.0/16", IPs: v2beta1.Ranges{"10.152.0.16-10.152.0.19"}, NodeName: []string{"pending-a"}}
	c.pool("pending", spec)
	in := affinity.Inputs{
		Settings: affinity.Settings{AgentSettings: why.DefaultAgentSettings()},
		Pools:    why.PoolsByName{"pending": {ObjectMeta: metav1.ObjectMeta{Name: "pending"}, Spec: spec}},
	}
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web", Annotations: map[string]string{"ipam.spidernet.io/ippool": `{"ipv4":["pending"]}`}}, Spec: podSpec("")}
	_, err := c.kube.CoreV1().Pods(c.namespace).Create(t.Context(), in.Plan(pod).AddTo(pod), metav1.CreateOptions{})
	c.must(err)
	answers := func(stdin, args string, wantCode int, texts ...string) {
		t.Helper()
		code, out, errOut := c.pipe(stdin, strings.Fields(args)...)
		t.Logf("$ kubectl holdfast %s\n%s", args, out)
		for _, text := range texts {
			if code != wantCode || !strings.Contains(out, text) {
				t.Errorf("exit code %d, want %d and %q: %s", code, wantCode, text, errOut)
			}
		}
	}
	answers("", "why web", 0, "required: eth0 gets its address from pool pending", "allowed nodes: pending-a")

	const file = `{apiVersion: v1, kind: Pod, metadata: {name: new, annotations: {ipam.spidernet.io/ippool: '{"ipv4":["pending"]}'}}, spec: {containers: [{name: c, image: i}]}}`
	answers("---\n"+file, "why -f -", 1, "is not for node pending-b")
	settings := c.kube.CoreV1().ConfigMaps("kube-system")
	_, err = settings.Create(t.Context(), &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: "pending", Labels: map[string]string{"app.kubernetes.io/name": "holdfast"}},
		Data:       map[string]string{"scheduling.yml": "podNodeAffinity: true\n"},
	}, metav1.CreateOptions{})
	c.must(err)
	t.Cleanup(func() { c.must(settings.Delete(context.Background(), "pending", metav1.DeleteOptions{})) })
	answers("---\n"+file, "why -f -", 0, "allowed nodes: pending-a")

	_, err = c.kube.CoreV1().Nodes().Patch(t.Context(), "pending-a", types.MergePatchType, []byte(`{"spec":{"unschedulable":true}}`), metav1.PatchOptions{})
	c.must(err)
	answers("", "why web", 1, "stays Pending", "kubectl uncordon pending-a", "is not for node pending-b")
	answers("", "why web -o json", 1, `"blocked": true`)

	_, err = c.kinds.IPPools().Patch(t.Context(), "pending", types.MergePatchType, []byte(`{"spec":{"nodeName":null}}`), metav1.PatchOptions{})
	c.must(err)
	answers("", "why web", 1, "have changed, and now allow", "kubectl delete pod web -n pending")
}
