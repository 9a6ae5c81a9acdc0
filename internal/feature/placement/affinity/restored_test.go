package affinity_test

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func TestRestoredPodGoesToTheRackOfItsEarlierAddress(t *testing.T) {
	const (
		restored = "labels: {velero.io/restore-name: r, statefulset.kubernetes.io/pod-name: db-1}"
		hadInA   = `k8s.v1.cni.cncf.io/network-status: '[{"name": "lan", "interface": "eth0", "ips": ["10.1.0.1"]}]'`
	)
	for _, test := range []struct{ name, annotations, metadata, field, kind, allowed, preferred string }{
		{"an exported pod", pools("rack-*"), ofSet, "requested", "StatefulSet", "a1 a2 b1", "a1 a2"},
		{"an exported machine", pools("rack-*"), ofMachine, "requested", "VirtualMachineInstance", "a1 a2", ""},
		{"a restored pod after its endpoint", pools("rack-*"), restored, "backup", "StatefulSet", "a1 a2 b1", "a1 a2"},
		{"a restored pod before its endpoint", pools("rack-*") + hadInA, restored, "", "", "a1 a2 b1", "a1 a2"},
		{"a restored pod that requires its address", pools("rack-*") + required + hadInA, restored, "", "", "a1 a2", ""},
		{"an address of another pool", pools("rack-b") + hadInA, restored, "", "", "b1", ""},
		{"a pod that a StatefulSet could adopt", pools("rack-*"), "labels: {app: db}", "backup", "StatefulSet", "a1 a2 b1", "a1 a2"},
		{"a pod that no StatefulSet could adopt", pools("rack-*"), "", "backup", "StatefulSet", "a1 a2 b1", ""},
		{"a copy of a pod", pools("rack-*") + hadInA, "", "", "", "a1 a2 b1", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			in := newInputs(t)
			if test.field != "" {
				in.Endpoint = parse[v2beta1.SpiderEndpoint](t, fmt.Sprintf("{spec: {%s: {ownerKind: %s, ips: [%s]}}}", test.field, test.kind, keptInA))
			}
			pod := parse[corev1.Pod](t, fmt.Sprintf("{metadata: {name: db-1, namespace: shop, annotations: {%s}, %s}}", inLAN+test.annotations, test.metadata))
			pod = in.Plan(pod).AddTo(pod)
			if allowed, preferred := allowedNodes(t, pod), preferredNodes(t, pod); allowed != test.allowed || preferred != test.preferred {
				t.Errorf("the pod is allowed on %q and prefers %q, want %q and %q", allowed, preferred, test.allowed, test.preferred)
			}
		})
	}
}
