package application

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// A pod names only its direct owner. The controller reads that owner's own reference, and shows the result in the
// pools: the owner has a pool, or a pool lists it in [JobsAnnotation]. Only if neither is so, the owner's name
// counts. That lets updates and scheduled runs start without a write, and without the controller.

const (
	// RestoreLabel is on each object that Velero restores. Velero drops the object's owners.
	RestoreLabel = "velero.io/restore-name"

	// RolloutAPIVersion and RolloutHashLabel belong to Argo's Rollouts.
	RolloutAPIVersion = "argoproj.io/v1alpha1"
	RolloutHashLabel  = "rollouts-pod-template-hash"
	// ScheduleTolerance is how far the time in the name of a CronJob's Job may be from the creation of its pod.
	ScheduleTolerance = 48 * time.Hour
)

// CandidatesOfPod returns the pod's owner, and then the application that the owner's name indicates, if any. The
// first that has a pool serves the pod. A tenant can write a pod's owner, so only the namespace is certain.
func CandidatesOfPod(pod *corev1.Pod) []ID {
	owner := cmp.Or(metav1.GetControllerOfNoCopy(pod), ownerBeforeBackup(pod))
	if owner == nil {
		return nil
	}
	id, parent := NewID(owner.APIVersion, owner.Kind, pod.Namespace, owner.Name), ID{}
	switch {
	case id.IsReplicaSet():
		parent = ParentOfRevision(pod.Namespace, owner.Name, pod.Labels)
	case id.IsJob():
		parent = ParentOfScheduledRun(id, pod.CreationTimestamp.Time, ScheduleTolerance)
	}
	if parent == (ID{}) {
		return []ID{id}
	}
	return []ID{id, parent}
}

// OfPod returns the likeliest application of a pod whose pool is not known. The result is false for a bare pod.
func OfPod(pod *corev1.Pod) (ID, bool) {
	if ids := CandidatesOfPod(pod); len(ids) > 0 {
		return ids[len(ids)-1], true
	}
	return ID{}, false
}

// ServesPod reports whether an automatic pool belongs to the application of a pod.
func ServesPod(pool *v2beta1.SpiderIPPool, pod *corev1.Pod) bool {
	return slices.ContainsFunc(CandidatesOfPod(pod), func(id ID) bool { return slices.Contains(ServedBy(pool), id) })
}

// ownerBeforeBackup returns the ReplicaSet or StatefulSet that is going to adopt a restored pod, or nil.
func ownerBeforeBackup(pod *corev1.Pod) *metav1.OwnerReference {
	name, _ := CutLastPart(pod.Name)
	switch {
	case pod.Labels[RestoreLabel] == "" || len(pod.OwnerReferences) > 0 || name == "":
	case pod.Labels[appsv1.StatefulSetPodNameLabel] == pod.Name:
		return &metav1.OwnerReference{APIVersion: "apps/v1", Kind: "StatefulSet", Name: name}
	case ParentOfRevision(pod.Namespace, name, pod.Labels) != ID{}:
		return &metav1.OwnerReference{APIVersion: "apps/v1", Kind: "ReplicaSet", Name: name}
	}
	return nil
}

// ParentOfRevision returns the Deployment or Rollout that gives a ReplicaSet this name and its pods these labels.
// The result is zero if there is none.
func ParentOfRevision(namespace, replicaSet string, podLabels map[string]string) ID {
	switch name, suffix := CutLastPart(replicaSet); suffix {
	case "":
	case podLabels[appsv1.DefaultDeploymentUniqueLabelKey]:
		return NewID("apps/v1", "Deployment", namespace, name)
	case podLabels[RolloutHashLabel]:
		return NewID(RolloutAPIVersion, "Rollout", namespace, name)
	}
	return ID{}
}

// ParentOfScheduledRun returns the CronJob that gives a Job this name at about this time, or zero. Such a name ends
// with the minutes since 1970. A pod that is not stored yet has no time, which fits all such names.
func ParentOfScheduledRun(job ID, at time.Time, tolerance time.Duration) ID {
	const digits = 8
	name, suffix := CutLastPart(job.Name)
	minutes, err := strconv.ParseInt(suffix, 10, 32)
	fits := at.IsZero() || at.Sub(time.Unix(minutes*60, 0)).Abs() < tolerance
	if err != nil || len(suffix) != digits || !fits {
		return ID{}
	}
	return NewID("batch/v1", "CronJob", job.Namespace, name)
}

// OwnerNames returns the values of [ID.Name] that the owner of a pod or virtual machine may have, the likeliest
// first. It serves records that lack the owner's name, such as a pin or an exported endpoint.
func OwnerNames(ownerKind, name string) (names []string) {
	switch ownerKind {
	case "VirtualMachineInstance":
		return []string{labelValue(name)}
	case "StatefulSet":
		set, _ := CutLastPart(name)
		return []string{labelValue(set)}
	}
	for ; name != ""; name, _ = CutLastPart(name) {
		names = append(names, labelValue(name))
	}
	return names
}

// MayOwn reports whether a pod's name, and the kind of its top owner, fit the application.
func (id ID) MayOwn(ownerKind, namespace, pod string) bool {
	return id.Namespace == namespace && id.Kind == ownerKind && slices.Contains(OwnerNames(ownerKind, pod), id.Name)
}

// CutLastPart cuts a name at its last hyphen. Both results are empty if it has none.
func CutLastPart(name string) (before, after string) {
	if i := strings.LastIndexByte(name, '-'); i > 0 {
		return name[:i], name[i+1:]
	}
	return "", ""
}

// IsJob reports whether the workload is a Job.
func (id ID) IsJob() bool { return id.Group == batchv1.GroupName && id.Kind == "Job" }

// IsReplicaSet reports whether the workload is a ReplicaSet.
func (id ID) IsReplicaSet() bool { return id.Group == appsv1.GroupName && id.Kind == "ReplicaSet" }

// IsRollout reports whether the application is an Argo Rollout, which gets pools even if its kind is not listed.
func (id ID) IsRollout() bool { return id.Group == "argoproj.io" && id.Kind == "Rollout" }
