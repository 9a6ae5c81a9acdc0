package forecast

import (
	"cmp"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// PodSource holds the fields that decide which pods a workload makes, whatever its kind.
type PodSource struct {
	Template *corev1.PodTemplateSpec
	// Replicas is nil for the default of one pod. CountField is its path in the object.
	Replicas   *int32
	CountField string
	// Selector is nil for a kind that needs none.
	Selector     *metav1.LabelSelector
	FirstOrdinal int32

	surges    bool
	recreates bool
	partition int32
	revision  string
}

// SourceOf returns the pod template and the replica count of an object, or false if it makes no pods.
func SourceOf(value metav1.Object) (PodSource, bool) {
	scaled := func(template *corev1.PodTemplateSpec, replicas *int32, selector *metav1.LabelSelector) PodSource {
		return PodSource{Template: template, Replicas: replicas, CountField: "spec.replicas", Selector: cmp.Or(selector, &metav1.LabelSelector{})}
	}
	switch v := value.(type) {
	case *corev1.Pod:
		return PodSource{Template: &corev1.PodTemplateSpec{ObjectMeta: v.ObjectMeta, Spec: v.Spec}}, true
	case *corev1.ReplicationController:
		template := cmp.Or(v.Spec.Template, &corev1.PodTemplateSpec{})
		if len(v.Spec.Selector) == 0 {
			return scaled(template, v.Spec.Replicas, &metav1.LabelSelector{MatchLabels: template.Labels}), true
		}
		return scaled(template, v.Spec.Replicas, &metav1.LabelSelector{MatchLabels: v.Spec.Selector}), true
	case *appsv1.Deployment:
		source := scaled(&v.Spec.Template, v.Spec.Replicas, v.Spec.Selector)
		source.surges = surges(&v.Spec.Strategy, int(*cmp.Or(v.Spec.Replicas, new(int32(1)))))
		return source, true
	case *appsv1.ReplicaSet:
		return scaled(&v.Spec.Template, v.Spec.Replicas, v.Spec.Selector), true
	case *appsv1.DaemonSet:
		source := scaled(&v.Spec.Template, nil, v.Spec.Selector)
		if s := v.Spec.UpdateStrategy; s.Type != appsv1.OnDeleteDaemonSetStrategyType && s.RollingUpdate != nil {
			source.surges = scale(s.RollingUpdate.MaxSurge, intstr.FromInt32(0), 1, true) > 0
		}
		return source, true
	case *appsv1.StatefulSet:
		source := scaled(&v.Spec.Template, v.Spec.Replicas, v.Spec.Selector)
		source.FirstOrdinal, source.revision = identity.StatefulSetOrdinalsOf(v).Start, v.Status.UpdateRevision
		source.recreates = v.Spec.UpdateStrategy.Type == appsv1.RecreateStatefulSetStrategyType
		if update := v.Spec.UpdateStrategy.RollingUpdate; update != nil && update.Partition != nil {
			source.partition = *update.Partition
		}
		return source, true
	case *batchv1.Job:
		source := sourceOfJob(&v.Spec, "spec.parallelism")
		if slices.ContainsFunc(v.Status.Conditions, endsJob) {
			source.Replicas = new(int32(0))
		}
		return source, true
	case *batchv1.CronJob:
		return sourceOfJob(&v.Spec.JobTemplate.Spec, "spec.jobTemplate.spec.parallelism"), true
	}
	return PodSource{}, false
}

// sourceOfJob counts the pods of a Job that run at the same time.
func sourceOfJob(spec *batchv1.JobSpec, countField string) PodSource {
	count := *cmp.Or(spec.Parallelism, new(int32(1)))
	if spec.Completions != nil && *spec.Completions >= 0 {
		count = min(count, *spec.Completions)
	}
	return PodSource{Template: &spec.Template, Replicas: &count, CountField: countField}
}

func endsJob(c batchv1.JobCondition) bool {
	isFinal := c.Type == batchv1.JobComplete || c.Type == batchv1.JobFailed
	return isFinal && c.Status == corev1.ConditionTrue
}

// surges reports whether a Deployment's strategy lets no pod be unavailable. A share of maxUnavailable is rounded down, so
// the default of 25% is 0 for up to three replicas.
func surges(s *appsv1.DeploymentStrategy, replicas int) bool {
	update, usual := cmp.Or(s.RollingUpdate, &appsv1.RollingUpdateDeployment{}), intstr.FromString("25%")
	return s.Type != appsv1.RecreateDeploymentStrategyType && replicas > 0 &&
		scale(update.MaxSurge, usual, replicas, true) > 0 && scale(update.MaxUnavailable, usual, replicas, false) == 0
}

func scale(value *intstr.IntOrString, usual intstr.IntOrString, total int, roundsUp bool) int {
	n, _ := intstr.GetScaledValueFromIntOrPercent(cmp.Or(value, &usual), total, roundsUp) // The API server refuses an invalid value.
	return n
}

// Workload returns the pods that an object with this source makes.
func (s *PodSource) Workload(apiVersion, kind, namespace string, object metav1.Object) *Workload {
	w := &Workload{
		Kind: kind, Namespace: namespace, Name: cmp.Or(object.GetName(), object.GetGenerateName()), Surges: s.surges, Recreates: s.recreates, Revision: s.revision,
		Replicas: int64(*cmp.Or(s.Replicas, new(int32(1)))), FirstOrdinal: int64(s.FirstOrdinal), Partition: int64(s.partition),
		IsHelper: metav1.GetControllerOfNoCopy(object) != nil || object.GetAnnotations()["helm.sh/hook"] != "",
	}
	if pod, isPod := object.(*corev1.Pod); isPod {
		w.Pods = []*corev1.Pod{pod.DeepCopy()}
		w.Pods[0].Namespace, w.Pods[0].Name = namespace, w.Name
	} else {
		w.SetPodsFromTemplate(apiVersion, s.Template)
	}
	return w
}
