package manifest

import (
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/why"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
)

// podSourceOf returns the pod template and the replica count of an object, or false if it makes no pods.
func podSourceOf(value metav1.Object) (forecast.PodSource, bool) {
	if v, ok := value.(*otherWorkload); ok {
		return forecast.PodSource{Template: &v.Spec.Template, Replicas: v.Spec.Replicas, CountField: "spec.replicas"}, true
	}
	return forecast.SourceOf(value)
}

// Workloads returns the pods and workloads that have no fault so far.
func (f *Files) Workloads() (workloads []*why.Workload) {
	objects, _ := Accepted[metav1.Object](f)
	for _, o := range objects {
		if w := o.Workload(); w != nil {
			workloads = append(workloads, w)
		}
	}
	return workloads
}

// Workload returns the pods that the object makes, or nil if it makes none.
func (o *Object) Workload() *why.Workload {
	source, ok := podSourceOf(o.Value)
	if !ok {
		return nil
	}
	w := &why.Workload{Workload: *source.Workload(o.Kind.GroupVersion().String(), o.Kind.Kind, o.Namespace, o.Value)}
	if stored, exists := podSourceOf(o.Stored); exists {
		w.Selector, w.IsUpdating = source.Selector, !equality.Semantic.DeepDerivative(source.Template, stored.Template)
		w.MayKeepOtherAddresses = w.Kind == "StatefulSet"
	}
	return w
}
