package why

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// Manifest holds the objects from manifest files that have not been applied yet.
type Manifest struct {
	Pods []*corev1.Pod
	// Pools and Namespaces are defined in the same manifest files as the pods. They are assumed to exist when
	// the pods start.
	Pools      []*v2beta1.SpiderIPPool
	Namespaces []*metav1.PartialObjectMetadata
}

// AddObject adds a pod, a workload with a pod template, a pool or a namespace, and ignores other kinds. The
// argument namespace is the default for objects without a namespace.
func (m *Manifest) AddObject(object *unstructured.Unstructured, namespace string) error {
	if object.GetNamespace() != "" {
		namespace = object.GetNamespace()
	}
	convert := runtime.DefaultUnstructuredConverter.FromUnstructured
	what := object.GetKind() + " " + object.GetName()
	switch object.GroupVersionKind().GroupKind().String() {
	case "Pod":
		pod := &corev1.Pod{}
		if err := convert(object.Object, pod); err != nil {
			return fmt.Errorf("%s is invalid: %w", what, err)
		}
		pod.Namespace = namespace
		m.Pods = append(m.Pods, pod)
		return nil
	case "Namespace":
		m.Namespaces = append(m.Namespaces, &metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{
			Name: object.GetName(), Labels: object.GetLabels(), Annotations: object.GetAnnotations(),
		}})
		return nil
	case "SpiderIPPool." + v2beta1.GroupVersion().Group:
		pool := &v2beta1.SpiderIPPool{}
		if err := convert(object.Object, pool); err != nil {
			return fmt.Errorf("%s is invalid: %w", what, err)
		}
		m.Pools = append(m.Pools, pool)
		return nil
	}
	return m.addPodsFromTemplate(object, namespace, what)
}

// addPodsFromTemplate adds the pods that a workload would create. The pods of a StatefulSet differ by their
// ordinals, so its first and last pod represent all of them.
func (m *Manifest) addPodsFromTemplate(object *unstructured.Unstructured, namespace, kindAndName string) error {
	path := []string{"spec", "template"}
	if object.GetKind() == "CronJob" {
		path = []string{"spec", "jobTemplate", "spec", "template"}
	}
	raw, ok, err := unstructured.NestedMap(object.Object, path...)
	if err != nil {
		return fmt.Errorf("%s is invalid: %w", kindAndName, err)
	}
	if _, isPod := raw["spec"]; !ok || !isPod {
		return nil
	}
	template := corev1.PodTemplateSpec{}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(raw, &template); err != nil {
		return fmt.Errorf("%s is invalid: %w", kindAndName, err)
	}
	yes := true
	for _, name := range workloadPodNames(object) {
		pod := &corev1.Pod{ObjectMeta: *template.ObjectMeta.DeepCopy(), Spec: template.Spec}
		pod.Namespace, pod.Name = namespace, name
		pod.OwnerReferences = []metav1.OwnerReference{{
			APIVersion: object.GetAPIVersion(), Kind: object.GetKind(), Name: object.GetName(), Controller: &yes,
		}}
		m.Pods = append(m.Pods, pod)
	}
	return nil
}

// workloadPodNames returns names for the pods of a workload. Only a StatefulSet's pod names are known in advance;
// other pods get the workload's name.
func workloadPodNames(object *unstructured.Unstructured) []string {
	if object.GetKind() != "StatefulSet" {
		return []string{object.GetName()}
	}
	start, _, _ := unstructured.NestedInt64(object.Object, "spec", "ordinals", "start")
	replicas, ok, _ := unstructured.NestedInt64(object.Object, "spec", "replicas")
	names := []string{fmt.Sprintf("%s-%d", object.GetName(), start)}
	if ok && replicas > 1 {
		names = append(names, fmt.Sprintf("%s-%d", object.GetName(), start+replicas-1))
	}
	return names
}

// AddPoolsAndNamespacesTo adds the manifest's pools and namespaces to the cluster, as if they had been created.
func (m *Manifest) AddPoolsAndNamespacesTo(c *PoolChoiceInputs) {
	for _, pool := range m.Pools {
		if _, exists := c.Pools[pool.Name]; !exists {
			if addrs, err := pool.Spec.Addresses(); err == nil {
				c.Free[pool.Name] = v2beta1.Count(addrs)
			}
		}
		c.Pools[pool.Name] = pool
	}
	for _, n := range m.Namespaces {
		c.Namespaces[n.Name] = n
	}
}
