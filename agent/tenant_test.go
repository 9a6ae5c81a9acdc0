package agent

import (
	"context"
	"net/netip"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// tenant may create pods in a namespace of its own.
type tenant struct {
	*realServer
	a         *Agent
	namespace string
}

func newTenant(t *testing.T, name string) *tenant {
	t.Helper()
	s := startServer(t)
	x := &tenant{realServer: s, a: s.readyAgent(t, name), namespace: name}
	_, err := s.kube.CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{Name: name}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, func() bool { _, ok := x.a.namespaces.Get(name); return ok }, "the agent sees the namespace")
	return x
}

// create creates a pod on the agent's node. With a set, it names this StatefulSet as its owner.
func (x *tenant) create(t *testing.T, namespace, name, set string, annotations map[string]string) *corev1.Pod {
	t.Helper()
	controller := true
	pod := &corev1.Pod{
		Name: name, Annotations: annotations, Labels: map[string]string{"app": set},
		Spec: corev1.PodSpec{NodeName: x.a.node.Name, Containers: []corev1.Container{{Name: "c", Image: "nginx"}}},
	}
	if set != "" {
		pod.OwnerReferences = []metav1.OwnerReference{{
			APIVersion: appsv1.SchemeGroupVersion.String(), Kind: "StatefulSet", Name: set, UID: "set", Controller: &controller,
		}}
	}
	pod, err := x.kube.CoreV1().Pods(namespace).Create(t.Context(), pod, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, func() bool { _, ok := x.a.pods.Cached(namespace, name); return ok }, "the agent sees pod %s", name)
	return pod
}

func (x *tenant) add(ctx context.Context, pod *corev1.Pod, pools ...string) (*cni.AddResult, error) {
	return x.a.handleCNIAdd(ctx, &cni.AddRequest{Network: "lan", DefaultIPv4Pools: pools,
		ContainerID: "sandbox-of-" + string(pod.UID), Interface: "eth0",
		Pod: cni.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID)}})
}

func (x *tenant) addBriefly(t *testing.T, pod *corev1.Pod, pools ...string) (*cni.AddResult, error) {
	return briefly(t, func(ctx context.Context) (*cni.AddResult, error) { return x.add(ctx, pod, pools...) })
}

func TestTenantGetsNoAddressOfAPoolForOtherNamespaces(t *testing.T) {
	x := newTenant(t, "tenant-pools")
	x.pool(t, x.a, "named-for-default", v2beta1.IPPoolSpec{Subnet: "10.61.0.0/24", IPs: []string{"10.61.0.1-10.61.0.9"}, NamespaceName: []string{"default"}})
	x.pool(t, x.a, "labelled-for-default", v2beta1.IPPoolSpec{Subnet: "10.61.1.0/24", IPs: []string{"10.61.1.1-10.61.1.9"},
		NamespaceAffinity: &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: "default"}}})
	for name, test := range map[string]struct {
		annotations map[string]string
		pools       []string
	}{
		"by-annotation":     {map[string]string{"ipam.spidernet.io/ippool": `{"ipv4":["named-for-default","labelled-for-default"]}`}, nil},
		"by-wildcard":       {map[string]string{"ipam.spidernet.io/ippool": `{"ipv4":["*-for-default"]}`}, nil},
		"by-interface":      {map[string]string{"ipam.spidernet.io/ippools": `[{"interface":"eth0","ipv4":["labelled-for-default"]}]`}, nil},
		"by-network":        {nil, []string{"named-for-default", "labelled-for-default"}},
		"by-set-and-labels": {map[string]string{"ipam.spidernet.io/ippool": `{"ipv4":["labelled-for-default"]}`}, nil},
	} {
		pod := x.create(t, x.namespace, name, "db", test.annotations)
		if got, err := x.addBriefly(t, pod, test.pools...); err == nil || !strings.Contains(err.Error(), "is not for namespace "+x.namespace) {
			t.Errorf("%s: the pod gets %+v, %v", name, got, err)
		}
	}
}

func TestTenantGetsNoAddressOfAnotherNamespacesStatefulSet(t *testing.T) {
	x := newTenant(t, "tenant-sets")
	x.pool(t, x.a, "of-both", v2beta1.IPPoolSpec{Subnet: "10.62.0.0/24", IPs: []string{"10.62.0.1-10.62.0.9"}})
	pools := map[string]string{"ipam.spidernet.io/ippool": `{"ipv4":["of-both"]}`}
	address := func(namespace string) netip.Addr {
		pod := x.create(t, namespace, "victim-0", "victim", pools)
		got, err := x.add(t.Context(), pod)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := x.a.handleCNIDel(t.Context(), &cni.DelRequest{
			ContainerID: "sandbox-of-" + string(pod.UID), Interface: "eth0", Pod: cni.Pod{Namespace: namespace, Name: pod.Name, UID: string(pod.UID)}}); err != nil {
			t.Fatal(err)
		}
		if err := x.kube.CoreV1().Pods(namespace).Delete(t.Context(), pod.Name, *metav1.NewDeleteOptions(0)); err != nil {
			t.Fatal(err)
		}
		eventually(t, func() bool { _, ok := x.a.pods.Cached(namespace, pod.Name); return !ok }, "the agent sees the end of pod %s", pod.Name)
		return got.Addresses[0].Prefix.Addr()
	}
	theirs := address("default")
	if got := address(x.namespace); got == theirs {
		t.Errorf("a pod of the same name, owner and labels in another namespace gets %s too", got)
	}
	if again := address("default"); again != theirs {
		t.Errorf("the StatefulSet's pod comes back with %s, had %s", again, theirs)
	}
}

func TestTenantUsesNoNetworkOfAnotherNamespace(t *testing.T) {
	x := newTenant(t, "tenant-networks")
	x.pool(t, x.a, "of-all", v2beta1.IPPoolSpec{Subnet: "10.63.0.0/24", IPs: []string{"10.63.0.1-10.63.0.9"}})
	const network = "v1.multus-cni.io/default-network"
	pod := x.create(t, x.namespace, "other", "", map[string]string{network: "default/lan"})
	x.a.config.SharedNamespaces = "kube-system"
	if got, err := x.addBriefly(t, pod, "of-all"); err == nil || !strings.Contains(err.Error(), "network default/lan is for pods of namespace default only") {
		t.Errorf("the pod gets %+v, %v", got, err)
	}
	pod = x.create(t, x.namespace, "changes", "", map[string]string{network: "kube-system/lan"})
	if _, err := x.add(t.Context(), pod, "of-all"); err != nil {
		t.Fatal(err)
	}
	pod.Annotations[network] = "default/lan"
	if _, err := x.kube.CoreV1().Pods(x.namespace).Update(t.Context(), pod, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() bool {
		_, err := x.addBriefly(t, pod, "of-all")
		return err != nil && strings.Contains(err.Error(), "network default/lan")
	}, "the next sandbox of the pod is refused")
	x.a.config.SharedNamespaces = "kube-system,default"
	if _, err := x.add(t.Context(), pod, "of-all"); err != nil {
		t.Errorf("the namespace is shared, as the error advises: %v", err)
	}
}
