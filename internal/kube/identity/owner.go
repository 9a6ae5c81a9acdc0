package identity

import (
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// TopOwner returns the kind and name of the pod's top-level owner, such as its Deployment. It fetches no
// object: the Deployment of a ReplicaSet and the CronJob of a Job are derived from the direct owner's name.
func TopOwner(pod *corev1.Pod) (kind, name string) {
	owner := metav1.GetControllerOf(pod)
	if owner == nil || max(len(owner.Kind), len(owner.Name)) > maxOwnerFieldLength {
		return OwnerKindOfBarePod, pod.Name
	}
	hash := pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey]
	if deployment, ok := strings.CutSuffix(owner.Name, "-"+hash); ok && owner.Kind == "ReplicaSet" && hash != "" {
		return "Deployment", deployment
	}
	if owner.Kind == "Job" {
		if cronJob, ok := cronJobOf(owner.Name, pod.CreationTimestamp.Time); ok {
			return "CronJob", cronJob
		}
	}
	return owner.Kind, owner.Name
}

// maxCronJobDelay is the longest delay between a CronJob's scheduled time and the creation of its pod at
// which the pod is still attributed to the CronJob.
const maxCronJobDelay = 7 * 24 * time.Hour

// cronJobOf returns the name of the CronJob that created a Job. Such a Job is named after the CronJob,
// followed by the scheduled time in minutes since 1970 (getJobName, package cronjob of
// kube-controller-manager). If the number is not a time shortly before the pod's creation, a user chose the
// name, and ok is false.
func cronJobOf(job string, created time.Time) (cronJob string, ok bool) {
	cronJob, suffix := application.CutLastPart(job)
	minutes, err := strconv.ParseInt(suffix, 10, 64)
	if err != nil || minutes < 0 || minutes > created.Unix()/60+1 {
		return "", false
	}
	return cronJob, created.Sub(time.Unix(minutes*60, 0)) < maxCronJobDelay
}

// IsRestored reports whether a pod has the label that Velero sets on each object that it restores.
func IsRestored(pod *corev1.Pod) bool { return pod.Labels["velero.io/restore-name"] != "" }

// AnticipateAdoption gives a copy of a restored StatefulSet pod the owner that Velero has dropped. The pod can then
// use the addresses that are pinned to its name. A tenant gains nothing, because it can write owners too.
func AnticipateAdoption(pod *corev1.Pod) {
	if !IsRestored(pod) || pod.Labels[appsv1.StatefulSetPodNameLabel] != pod.Name || len(pod.OwnerReferences) > 0 {
		return
	}
	if set, _, ok := SplitStatefulSetPodName(pod.Name); ok {
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: set, Controller: new(true)}}
	}
}
