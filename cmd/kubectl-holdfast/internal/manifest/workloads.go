package manifest

import (
	"cmp"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/why"
)

// podSource holds the fields that decide which pods a workload makes, whatever its kind.
type podSource struct {
	template *corev1.PodTemplateSpec
	// replicas is nil for the default of one pod. countField is its path in the object.
	replicas   *int32
	countField string
	// selector is nil for a kind that needs none.
	selector     *metav1.LabelSelector
	firstOrdinal int32
}

// podSourceOf returns the pod template and the replica count of an object, or false if it makes no pods.
func podSourceOf(value metav1.Object) (podSource, bool) {
	scaled := func(template *corev1.PodTemplateSpec, replicas *int32, selector *metav1.LabelSelector) podSource {
		return podSource{template: template, replicas: replicas, countField: "spec.replicas", selector: cmp.Or(selector, &metav1.LabelSelector{})}
	}
	switch v := value.(type) {
	case *corev1.Pod:
		return podSource{template: &corev1.PodTemplateSpec{ObjectMeta: v.ObjectMeta, Spec: v.Spec}}, true
	case *corev1.ReplicationController:
		template := cmp.Or(v.Spec.Template, &corev1.PodTemplateSpec{})
		if len(v.Spec.Selector) == 0 {
			return scaled(template, v.Spec.Replicas, &metav1.LabelSelector{MatchLabels: template.Labels}), true
		}
		return scaled(template, v.Spec.Replicas, &metav1.LabelSelector{MatchLabels: v.Spec.Selector}), true
	case *appsv1.Deployment:
		return scaled(&v.Spec.Template, v.Spec.Replicas, v.Spec.Selector), true
	case *appsv1.ReplicaSet:
		return scaled(&v.Spec.Template, v.Spec.Replicas, v.Spec.Selector), true
	case *appsv1.DaemonSet:
		return scaled(&v.Spec.Template, nil, v.Spec.Selector), true
	case *appsv1.StatefulSet:
		source := scaled(&v.Spec.Template, v.Spec.Replicas, v.Spec.Selector)
		if v.Spec.Ordinals != nil {
			source.firstOrdinal = v.Spec.Ordinals.Start
		}
		return source, true
	case *batchv1.Job:
		source := podSourceOfJob(&v.Spec, "spec.parallelism")
		if slices.ContainsFunc(v.Status.Conditions, endsJob) {
			source.replicas = new(int32(0))
		}
		return source, true
	case *batchv1.CronJob:
		return podSourceOfJob(&v.Spec.JobTemplate.Spec, "spec.jobTemplate.spec.parallelism"), true
	case *otherWorkload:
		return podSource{template: &v.Spec.Template, replicas: v.Spec.Replicas, countField: "spec.replicas"}, true
	}
	return podSource{}, false
}

// podSourceOfJob counts the pods of a Job that run at the same time.
func podSourceOfJob(spec *batchv1.JobSpec, countField string) podSource {
	count := *cmp.Or(spec.Parallelism, new(int32(1)))
	if spec.Completions != nil && *spec.Completions >= 0 {
		count = min(count, *spec.Completions)
	}
	return podSource{template: &spec.Template, replicas: &count, countField: countField}
}

func endsJob(c batchv1.JobCondition) bool {
	isFinal := c.Type == batchv1.JobComplete || c.Type == batchv1.JobFailed
	return isFinal && c.Status == corev1.ConditionTrue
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
	w := &why.Workload{
		Kind: o.Kind.Kind, Namespace: o.Namespace, Name: cmp.Or(o.Name, o.Value.GetGenerateName()),
		Replicas: int64(*cmp.Or(source.replicas, new(int32(1)))), FirstOrdinal: int64(source.firstOrdinal),
	}
	if o.Stored != nil {
		w.Selector = source.selector
	}
	if pod, isPod := o.Value.(*corev1.Pod); isPod {
		w.Pods = []*corev1.Pod{pod.DeepCopy()}
		w.Pods[0].Name = w.Name
	} else {
		w.SetPodsFromTemplate(o.Kind.GroupVersion().String(), source.template)
	}
	return w
}
