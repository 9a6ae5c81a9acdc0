// Package application describes the applications that get an automatic pool: a pool that the controller takes
// from a SpiderSubnet for one workload, interface and IP version.
//
// A pod template asks for such pools by annotations (request.go). A workload object says how many pods it runs
// (workload.go). A pool's labels name its application (label.go), and the pod's owner reference names the same
// application (this file). So an agent finds a pod's pool in its cache of pools, and watches neither subnets nor
// workloads.
//
// The package contains only pure functions. Package subnetplan decides which addresses each pool has.
package application

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

// ID identifies an application. It has no UID, so a workload that is created again is the same application.
type ID struct {
	Group, Kind, Namespace string
	// Name is the workload's name, shortened if it is too long for a label.
	Name string
}

// NewID returns the ID of a workload.
func NewID(apiVersion, kind, namespace, name string) ID {
	group, _ := splitAPIVersion(apiVersion)
	return ID{Group: group, Kind: kind, Namespace: namespace, Name: labelValue(name)}
}

// String returns the kind, namespace and name for a message, such as "Deployment shop/web".
func (id ID) String() string { return id.Kind + " " + id.Namespace + "/" + id.Name }

// OfPod returns the application of a pod. The result is false for a bare pod. A tenant can write
// the pod's owner reference, so only the namespace of the result is certain.
func OfPod(pod *corev1.Pod) (ID, bool) {
	owner := metav1.GetControllerOfNoCopy(pod)
	if owner == nil {
		return ID{}, false
	}
	return ownerOfPods(owner.APIVersion, owner.Kind, pod.Namespace, owner.Name, pod.Labels), true
}

// ownerOfPods returns the application of the pods that an object controls. That is the object itself, unless
// its name shows that a Deployment or a CronJob has created it. podLabels are the labels of these pods.
func ownerOfPods(apiVersion, kind, namespace, name string, podLabels map[string]string) ID {
	group, _ := splitAPIVersion(apiVersion)
	if i := strings.LastIndexByte(name, '-'); i > 0 {
		parent, suffix := name[:i], name[i+1:]
		if group == appsv1.GroupName && kind == "ReplicaSet" && suffix == podLabels[appsv1.DefaultDeploymentUniqueLabelKey] {
			return NewID(apiVersion, "Deployment", namespace, parent)
		}
		if group == batchv1.GroupName && kind == "Job" && isScheduledTime(suffix) {
			return NewID(apiVersion, "CronJob", namespace, parent)
		}
	}
	return NewID(apiVersion, kind, namespace, name)
}

// isScheduledTime reports whether text is the suffix that a CronJob gives to the name of a Job: a time in minutes
// since 1970. The bounds are in the years 2021 and 2160, so that a date such as 20261231 is not taken for one.
func isScheduledTime(text string) bool {
	minutes, err := strconv.ParseUint(text, 10, 64)
	return err == nil && minutes >= 27_000_000 && minutes < 100_000_000
}

func splitAPIVersion(apiVersion string) (group, version string) {
	if group, version, found := strings.Cut(apiVersion, "/"); found {
		return group, version
	}
	return "", apiVersion // The core group has no name.
}

// labelValue returns an object's name as the value of a label. A name that is too long keeps its beginning, and
// ends with a hash of the whole name.
func labelValue(name string) string {
	const hashDigits = 16
	if len(name) <= validation.LabelValueMaxLength {
		return name
	}
	return name[:validation.LabelValueMaxLength-hashDigits-1] + "-" + hash(name)[:hashDigits]
}

func hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}
