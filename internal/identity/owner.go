package identity

import (
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TopOwner returns kind and name of the object at the top of the pod's owners, such as
// its Deployment. The Deployment of a ReplicaSet and the CronJob of a Job follow from
// the owner's name, so no object is looked up.
func TopOwner(pod *corev1.Pod) (kind, name string) {
	owner := metav1.GetControllerOf(pod)
	if owner == nil {
		return "Pod", pod.Name
	}
	if max(len(owner.Kind), len(owner.Name)) > maxReference {
		return "Pod", pod.Name // no such owner exists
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

// latestStart is how long after its scheduled time the pod of a CronJob may be created
// and still be recognized.
const latestStart = 7 * 24 * time.Hour

// cronJobOf returns the CronJob that created a Job. The Job's name is the CronJob's and
// the scheduled time in minutes since 1970 (getJobName, package cronjob of
// kube-controller-manager). A number that is no time shortly before the pod was created
// is part of a name that a user chose.
func cronJobOf(job string, created time.Time) (cronJob string, ok bool) {
	i := strings.LastIndexByte(job, '-')
	if i < 1 {
		return "", false
	}
	minutes, err := strconv.ParseInt(job[i+1:], 10, 64)
	if err != nil || minutes < 0 || minutes > created.Unix()/60+1 {
		return "", false
	}
	return job[:i], created.Sub(time.Unix(minutes*60, 0)) < latestStart
}
