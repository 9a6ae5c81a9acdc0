package placement

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// findObstacleOfJob returns why the pod of a Job must stay, or an empty string.
func (r *reconciler) findObstacleOfJob(ctx context.Context, pod *corev1.Pod) (string, error) {
	const isGone = "its Job is gone"
	owner := metav1.GetControllerOfNoCopy(pod)
	if owner.Kind != "Job" || owner.APIVersion != "batch/v1" {
		return "", nil
	}
	if len(validation.IsDNS1123Subdomain(owner.Name)) > 0 {
		return isGone, nil
	}
	text, err := r.Kube.REST().Get().AbsPath("/apis/batch/v1").Namespace(pod.Namespace).Resource("jobs").Name(owner.Name).
		SetHeader("Accept", "application/json").DoRaw(ctx)
	var j job
	switch {
	case apierrors.IsNotFound(err):
		return isGone, nil
	case err != nil:
		return "", fmt.Errorf("read Job %s/%s: %w", pod.Namespace, owner.Name, err)
	case bounded.Object(text, bounded.ObjectValues, &j) != nil || !j.survivesDeletions():
		return "its Job might fail by its backoff limit or its podFailurePolicy", nil
	case j.Metadata.UID != string(owner.UID):
		return isGone, nil
	}
	return "", nil
}

// job holds the fields that decide whether a Job fails. The API server sets the defaults.
type job struct {
	Metadata struct{ UID string }
	Spec     struct {
		Parallelism, BackoffLimit         int64
		Completions, BackoffLimitPerIndex *int64
		PodFailurePolicy                  *struct{}
	}
	Status struct {
		Failed, Ready           int64
		UncountedTerminatedPods struct{ Failed []string }
	}
}

// survivesDeletions reports whether the Job goes on if all its waiting pods are deleted. A Job counts each as a
// failure, and its status may not show the last deletions yet.
func (j *job) survivesDeletions() bool {
	pods := j.Spec.Parallelism
	if j.Spec.Completions != nil {
		pods = min(pods, *j.Spec.Completions)
	}
	failed := j.Status.Failed + int64(len(j.Status.UncountedTerminatedPods.Failed))
	mayEndIndex := j.Spec.BackoffLimitPerIndex != nil && failed >= *j.Spec.BackoffLimitPerIndex
	return j.Spec.PodFailurePolicy == nil && !mayEndIndex && failed+max(pods-j.Status.Ready, 1) <= j.Spec.BackoffLimit
}
