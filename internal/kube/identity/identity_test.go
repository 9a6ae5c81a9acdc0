package identity

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func owned(apiVersion, kind, name string, labels map[string]string) *corev1.Pod {
	yes := true
	pod := &corev1.Pod{Name: "web-0", Labels: labels}
	if kind != "" {
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: apiVersion, Kind: kind, Name: name, Controller: &yes}}
	}
	return pod
}

func createdAt(pod *corev1.Pod, seconds int64) *corev1.Pod {
	pod.CreationTimestamp = metav1.Unix(seconds, 0)
	return pod
}

func TestTopOwnerIsWhatPeopleCallTheApplication(t *testing.T) {
	hash := map[string]string{"pod-template-hash": "5d4f"}
	for _, c := range []struct {
		name       string
		pod        *corev1.Pod
		kind, want string
	}{
		{"no owner", owned("", "", "", nil), "Pod", "web-0"},
		{"StatefulSet", owned("apps/v1", "StatefulSet", "web", nil), "StatefulSet", "web"},
		{"Deployment", owned("apps/v1", "ReplicaSet", "web-5d4f", hash), "Deployment", "web"},
		{"ReplicaSet by itself", owned("apps/v1", "ReplicaSet", "web-5d4f", nil), "ReplicaSet", "web-5d4f"},
		{"ReplicaSet with another's hash", owned("apps/v1", "ReplicaSet", "web-77", hash), "ReplicaSet", "web-77"},
		{"Job", owned("batch/v1", "Job", "web-29", nil), "Job", "web-29"},
		{"CronJob", createdAt(owned("batch/v1", "Job", "web-29696970", nil), 29696970*60+90), "CronJob", "web"},
		{"CronJob whose pod began late", createdAt(owned("batch/v1", "Job", "a-b-29696970", nil), 29696970*60+86400), "CronJob", "a-b"},
		{"Job of another time's name", createdAt(owned("batch/v1", "Job", "web-29696970", nil), 29796970*60), "Job", "web-29696970"},
		{"Job of a time to come", createdAt(owned("batch/v1", "Job", "web-29696970", nil), 29696960*60), "Job", "web-29696970"},
		{"virtual machine", owned("kubevirt.io/v1", "VirtualMachineInstance", "vm", nil), "VirtualMachineInstance", "vm"},
	} {
		if kind, name := TopOwner(c.pod); kind != c.kind || name != c.want {
			t.Errorf("%s: %s %s, want %s %s", c.name, kind, name, c.kind, c.want)
		}
	}
}

func TestIdentityIsThePodsNameOrItsMachine(t *testing.T) {
	launcher := map[string]string{"kubevirt.io": "virt-launcher"}
	on := AddressKeepingRules{StatefulSets: true, Machines: true}
	for _, c := range []struct {
		claim string
		pod   *corev1.Pod
		rules AddressKeepingRules
		want  Identity
	}{
		{"a StatefulSet's pod", owned("apps/v1", "StatefulSet", "web", nil), on, Identity{Name: "web-0", Sticky: true}},
		{"a StatefulSet's pod, when these keep nothing", owned("apps/v1", "StatefulSet", "web", nil), AddressKeepingRules{}, Identity{Name: "web-0"}},
		{"a pod of another group's StatefulSet", owned("apps.kruise.io/v1beta1", "StatefulSet", "web", nil), on, Identity{Name: "web-0"}},
		{"a ReplicaSet's pod", owned("apps/v1", "ReplicaSet", "web", nil), on, Identity{Name: "web-0"}},
		{"a pod without owner", owned("", "", "", nil), on, Identity{Name: "web-0"}},
		{"a machine's pod", owned("kubevirt.io/v1", "VirtualMachineInstance", "vm", launcher), on,
			Identity{Name: "vm", Kind: "VirtualMachineInstance", Pod: "web-0", Sticky: true}},
		{"a machine's pod, when these keep nothing", owned("kubevirt.io/v1", "VirtualMachineInstance", "vm", launcher), AddressKeepingRules{}, Identity{Name: "web-0"}},
		{"a pod without KubeVirt's label", owned("kubevirt.io/v1", "VirtualMachineInstance", "vm", nil), on, Identity{Name: "web-0"}},
		{"a pod of another group's machine", owned("example.com/v1", "VirtualMachineInstance", "vm", launcher), on, Identity{Name: "web-0"}},
	} {
		if got := c.rules.IdentityOf(c.pod); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.claim, got, c.want)
		}
	}
}
