package driver

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net/netip"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

const (
	// Namespace is the namespace of all pods.
	Namespace = "default"
	// SystemNamespace is the namespace in which the measured systems run.
	SystemNamespace = "kube-system"
)

// Cluster writes the objects that kubelets, controllers and users write in a real
// cluster. A nil Cluster has no pods: it writes none, and every pod has a new UID.
type Cluster struct {
	Kube  *kubernetes.Clientset
	Kinds *crds.Clients
}

// Open returns the cluster of an API server.
func Open(server *apitest.Server) (*Cluster, error) {
	kube, kinds, err := server.Clients()
	return &Cluster{Kube: kube, Kinds: kinds}, err
}

// CreateNode creates a Node that is ready, and returns its UID.
func (c *Cluster) CreateNode(ctx context.Context, name string) (uid string, err error) {
	made, err := c.Kube.CoreV1().Nodes().Create(ctx, &corev1.Node{
		Name:   name,
		Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}},
	}, metav1.CreateOptions{})
	if err != nil {
		return "", fmt.Errorf("create %s: %w", name, err)
	}
	return string(made.UID), nil
}

// Pod holds the fields that differ between pods. Pools is the value of the ippool annotation. Set and SetUID
// identify the pod's StatefulSet, if there is one. Annotations are the pod's other annotations.
type Pod struct {
	Name, Node, Pools, Set, SetUID string
	Annotations                    map[string]string
	// IsMachine makes it the pod of a virtual machine of the same name.
	IsMachine bool
}

// CreatePod creates a pod that is bound to its node, and returns its UID.
func (c *Cluster) CreatePod(ctx context.Context, p Pod) (uid string, err error) {
	if c == nil {
		return rand.Text(), nil
	}
	object := &corev1.Pod{
		Name: p.Name, Annotations: maps.Clone(p.Annotations),
		Spec: podSpec(),
	}
	object.Spec.NodeName = p.Node
	if p.Pools != "" {
		metav1.SetMetaDataAnnotation(&object.ObjectMeta, "ipam.spidernet.io/ippool", p.Pools)
	}
	if p.Set != "" {
		yes := true
		object.OwnerReferences = []metav1.OwnerReference{{
			APIVersion: "apps/v1", Kind: "StatefulSet", Name: p.Set, UID: types.UID(p.SetUID), Controller: &yes,
		}}
	}
	if p.IsMachine {
		object.Labels = map[string]string{"kubevirt.io": "virt-launcher"}
		object.OwnerReferences = []metav1.OwnerReference{{APIVersion: "kubevirt.io/v1", Kind: "VirtualMachineInstance", Name: p.Name, UID: "instance", Controller: new(true)}}
	}
	made, err := c.Kube.CoreV1().Pods(Namespace).Create(ctx, object, metav1.CreateOptions{})
	if err != nil {
		return "", fmt.Errorf("create pod %s: %w", p.Name, err)
	}
	return string(made.UID), nil
}

func podSpec() corev1.PodSpec {
	return corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Image: "none"}}}
}

// ReportPod writes a pod's status as its kubelet does: it runs and has the address.
// Without an address the pod has not started, and there is nothing to report.
func (c *Cluster) ReportPod(ctx context.Context, name string, address netip.Addr) error {
	if c == nil || !address.IsValid() {
		return nil
	}
	patch := fmt.Appendf(nil, `{"status":{"phase":"Running","podIP":%q,"podIPs":[{"ip":%[1]q}]}}`, address)
	_, err := c.Kube.CoreV1().Pods(Namespace).Patch(ctx, name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
	if err != nil {
		return fmt.Errorf("report that pod %s runs: %w", name, err)
	}
	return nil
}

// TerminatePod deletes a pod as a user does: the object stays until RemovePod.
func (c *Cluster) TerminatePod(ctx context.Context, name string) error {
	return c.deletePod(ctx, name, metav1.DeleteOptions{})
}

// RemovePod deletes a pod as its kubelet does when no container of it is left.
func (c *Cluster) RemovePod(ctx context.Context, name string) error {
	now := int64(0)
	return c.deletePod(ctx, name, metav1.DeleteOptions{GracePeriodSeconds: &now})
}

func (c *Cluster) deletePod(ctx context.Context, name string, options metav1.DeleteOptions) error {
	if c == nil {
		return nil
	}
	if err := c.Kube.CoreV1().Pods(Namespace).Delete(ctx, name, options); err != nil {
		return fmt.Errorf("delete pod %s: %w", name, err)
	}
	return nil
}

// CreateSet creates a StatefulSet without its pods, and returns its UID.
func (c *Cluster) CreateSet(ctx context.Context, name string, replicas int) (uid string, err error) {
	n, labels := int32(replicas), map[string]string{"app": name}
	made, err := c.Kube.AppsV1().StatefulSets(Namespace).Create(ctx, &appsv1.StatefulSet{
		Name: name,
		Spec: appsv1.StatefulSetSpec{
			Replicas: &n, Selector: &metav1.LabelSelector{MatchLabels: labels},
			PodManagementPolicy: appsv1.ParallelPodManagement,
			Template:            corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: podSpec()},
		},
	}, metav1.CreateOptions{})
	if err != nil {
		return "", fmt.Errorf("create StatefulSet %s: %w", name, err)
	}
	return string(made.UID), nil
}

// ScaleSet sets the desired replicas of a StatefulSet.
func (c *Cluster) ScaleSet(ctx context.Context, name string, replicas int) error {
	return c.patchSet(ctx, name, fmt.Appendf(nil, `{"spec":{"replicas":%d}}`, replicas))
}

// ReportSet writes a StatefulSet's status as its controller does.
func (c *Cluster) ReportSet(ctx context.Context, name string, replicas int) error {
	return c.patchSet(ctx, name, fmt.Appendf(nil, `{"status":{"replicas":%d}}`, replicas), "status")
}

func (c *Cluster) patchSet(ctx context.Context, name string, patch []byte, subresource ...string) error {
	_, err := c.Kube.AppsV1().StatefulSets(Namespace).Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{}, subresource...)
	if err != nil {
		return fmt.Errorf("patch StatefulSet %s: %w", name, err)
	}
	return nil
}
