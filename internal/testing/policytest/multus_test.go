package policytest

import (
	"testing"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// networkStatus is the annotation that Multus writes.
const networkStatus = "k8s.v1.cni.cncf.io/network-status"

// statusOf returns an update of the status of a pod on a node, by Multus on node a.
func statusOf(node string, change func(*corev1.Pod)) Write {
	was := &corev1.Pod{
		Namespace: "default", Name: "web-0", Labels: map[string]string{"app": "web"},
		Spec: corev1.PodSpec{NodeName: node},
	}
	is := was.DeepCopy()
	is.Annotations = map[string]string{networkStatus: "[]"}
	if change != nil {
		change(is)
	}
	return Write{Account: Namespace + ":holdfast-multus", Node: self().Name, UID: self().UID,
		Resource: schema.GroupVersionResource{Version: "v1", Resource: "pods"}, Subresource: "status", Old: was, New: is}
}

func TestMultusWritesTheNetworksOfItsNodesPods(t *testing.T) {
	policies := chart(t)
	if err := policies.Judge(t.Context(), statusOf(self().Name, nil)); err != nil {
		t.Error(err)
	}
	refusedBy(t, "a pod elsewhere", policies.Judge(t.Context(), statusOf(other().Name, nil)), "on its own node")
	refusedBy(t, "a pod without node", policies.Judge(t.Context(), statusOf("", nil)), "on its own node")
	label := statusOf(self().Name, func(p *corev1.Pod) { p.Labels["app"] = "dns" }) // and so into another Service
	refusedBy(t, "a label", policies.Judge(t.Context(), label), "changes no label")
	nodeless := statusOf("", nil)
	nodeless.Node = ""
	refusedBy(t, "a token without node", policies.Judge(t.Context(), nodeless), "names no node")
}

func TestInstallerGetsTokensForItsNode(t *testing.T) {
	policies := chart(t)
	request := func(to *authenticationv1.BoundObjectReference) error {
		return policies.Judge(t.Context(), Write{Account: Namespace + ":holdfast-multus-installer", Node: self().Name, UID: self().UID,
			Resource: schema.GroupVersionResource{Version: "v1", Resource: "serviceaccounts"}, Subresource: "token",
			New: &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{BoundObjectRef: to}}})
	}
	for _, to := range []*authenticationv1.BoundObjectReference{nil, {Kind: "Node", Name: self().Name}} {
		if err := request(to); err != nil {
			t.Errorf("a token for %v: %v", to, err)
		}
	}
	for _, to := range []*authenticationv1.BoundObjectReference{{Kind: "Node", Name: other().Name}, {Kind: "Pod", Name: "of-another-node"}} {
		refusedBy(t, "a token for "+to.Name, request(to), "bound to the node")
	}
}
