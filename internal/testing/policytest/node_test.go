package policytest

import (
	"encoding/json"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/client-go/kubernetes"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// A nodePatch is a merge patch of a Node, with a part of the message that refuses it, if any does.
type nodePatch struct{ name, node, patch, rule string }

func nodePatches() []nodePatch {
	const (
		startup = `{"key": "holdfast.dev/agent-not-ready", "effect": "NoSchedule"}`
		foreign = `{"key": "dedicated", "value": "db", "effect": "NoExecute", "timeAdded": "2026-01-02T03:04:05Z"}`
		bare    = `{}`
		full    = `{"metadata": {"labels": {"zone": "a", "holdfast.dev/node-number": "7"}, "annotations": {"note": "a"}, "finalizers": ["example.org/a"]},
			"spec": {"podCIDR": "10.244.1.0/24", "podCIDRs": ["10.244.1.0/24"], "unschedulable": true, "taints": [` + startup + `, ` + foreign + `]}}`
		number = `{"metadata": {"labels": {"holdfast.dev/node-number": "1"}, "annotations": {"holdfast.dev/assigned-node-number": "1"}}}`

		keys, taints, rest = "no label or annotation", "adds no taint", "the rest of the spec"
	)
	return []nodePatch{
		// The controllers of all releases write these.
		{"number a node", bare, number, ""},
		{"renumber a node", full, number, ""},
		{"restore a number", bare, `{"metadata": {"labels": {"holdfast.dev/node-number": "1"}}}`, ""},
		{"remove the startup taint", full, `{"spec": {"taints": [` + foreign + `]}}`, ""},
		{"remove the only taint", `{"spec": {"taints": [` + startup + `]}}`, `{"spec": {"taints": []}}`, ""},

		{"add a label", bare, `{"metadata": {"labels": {"node-role.kubernetes.io/control-plane": ""}}}`, keys},
		{"change a label", full, `{"metadata": {"labels": {"zone": "b"}}}`, keys},
		{"remove a label", full, `{"metadata": {"labels": {"zone": null}}}`, keys},
		{"add an annotation", bare, `{"metadata": {"annotations": {"note": "a"}}}`, keys},
		{"remove an annotation", full, `{"metadata": {"annotations": {"note": null}}}`, keys},
		{"add a taint", bare, `{"spec": {"taints": [` + foreign + `]}}`, taints},
		{"evict by the startup taint", bare, `{"spec": {"taints": [{"key": "holdfast.dev/agent-not-ready", "effect": "NoExecute"}]}}`, taints},
		{"remove all taints", full, `{"spec": {"taints": []}}`, taints},
		{"cordon", bare, `{"spec": {"unschedulable": true}}`, rest},
		{"uncordon", full, `{"spec": {"unschedulable": null}}`, rest},
		{"set the provider's ID", bare, `{"spec": {"providerID": "other"}}`, rest},
		{"remove a finalizer", full, `{"metadata": {"finalizers": null}}`, rest},
		{"add an owner", bare, `{"metadata": {"ownerReferences": [{"apiVersion": "v1", "kind": "Namespace", "name": "gone", "uid": "1"}]}}`, rest},
	}
}

func (p nodePatch) check(t *testing.T, answer error) {
	t.Helper()
	if p.rule != "" {
		refusedBy(t, p.name, answer, p.rule)
	} else if answer != nil {
		t.Errorf("%s: %v", p.name, answer)
	}
}

func decodeNode(t *testing.T, text []byte) *corev1.Node {
	t.Helper()
	var node corev1.Node
	if err := json.Unmarshal(text, &node); err != nil {
		t.Fatal(err)
	}
	node.GenerateName = "patched-"
	return &node
}

func TestControllerChangesOnlyItsOwnKeysOfNodes(t *testing.T) {
	policies := chart(t)
	for _, p := range nodePatches() {
		patched := apitest.Must[[]byte](t)(strategicpatch.StrategicMergePatch([]byte(p.node), []byte(p.patch), corev1.Node{}))
		w := Write{Account: Namespace + ":holdfast-controller", Resource: corev1.SchemeGroupVersion.WithResource("nodes"),
			Old: decodeNode(t, []byte(p.node)), New: decodeNode(t, patched)}
		p.check(t, policies.Judge(t.Context(), w))
		w.Account = Namespace + ":node-controller"
		if err := policies.Judge(t.Context(), w); err != nil {
			t.Errorf("%s, by another account: %v", p.name, err)
		}
	}
}

func (s *server) controllerWrites(t *testing.T, controller kubernetes.Interface) {
	for _, p := range nodePatches() {
		wanted, nodes := decodeNode(t, []byte(p.node)), s.kube.CoreV1().Nodes()
		node := apitest.Must[*corev1.Node](t)(nodes.Create(t.Context(), wanted, metav1.CreateOptions{}))
		node.Spec.Taints = wanted.Spec.Taints // The API server has tainted the new Node as not ready.
		apitest.Must[*corev1.Node](t)(nodes.Update(t.Context(), node, metav1.UpdateOptions{}))
		_, err := controller.CoreV1().Nodes().Patch(t.Context(), node.Name, types.MergePatchType, []byte(p.patch), metav1.PatchOptions{})
		p.check(t, err)
	}
}
