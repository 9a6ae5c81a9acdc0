// Package subnetdemand says what applications ask of SpiderSubnets. A workload object says how many pods it runs
// (workload.go, members.go), and so how large its automatic pools have to be. A pod that names a subnet gets its
// addresses from these pools (source.go).
//
// The package contains only pure functions. Package subnetplan decides which addresses each pool has.
package subnetdemand

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// Workload is what decides the automatic pools of a workload object. An informer caches this form.
type Workload struct {
	metav1.TypeMeta
	// ObjectMeta has only the name, the namespace, the UID, the resourceVersion and the timestamps.
	metav1.ObjectMeta
	Demand
	// Request is the zero value if the workload asks for no pool, or if Err is set.
	Request application.Request
	// Err says why the annotations of the pod template are invalid.
	Err error
	// Parent is the application of which the workload is a member, or zero. parentUID is empty until that
	// parent owns it.
	Parent    application.ID
	parentUID types.UID
	// StandIn is the ReplicaSet from which the workload was derived, or nil if it was read itself.
	StandIn *Workload
	// Restored is set if the workload comes from a backup.
	Restored bool
}

// Demand says how many pods a workload runs.
type Demand struct {
	// Replicas is the number of pods that run at once, and Surge is the number of additional pods in a rolling
	// update.
	Replicas, Surge int64
	// Updating is set while pods of an earlier template remain. Unobserved is set until the workload's own
	// controller has seen the current spec.
	Updating, Unobserved bool
	// Finished is set for a Job that will start no more pods, and for the ReplicaSet of a past revision.
	// Suspended is set for a Job that starts none for now.
	Finished, Suspended bool
	// FirstOrdinal is the ordinal of a StatefulSet's first pod.
	FirstOrdinal int64
}

// IsRunning reports whether the workload exists, and may start pods. It may be nil.
func (w *Workload) IsRunning() bool { return w != nil && w.DeletionTimestamp == nil && !w.Finished }

// HasScaledAway reports whether a pod's name has an ordinal that its StatefulSet does not run.
func (w *Workload) HasScaledAway(pod string) bool {
	suffix := pod[strings.LastIndexByte(pod, '-')+1:]
	ordinal, err := strconv.ParseInt(suffix, 10, 64)
	isWanted := ordinal >= w.FirstOrdinal && ordinal < w.FirstOrdinal+w.Replicas
	return err == nil && w.APIVersion == "apps/v1" && w.Kind == "StatefulSet" && !isWanted
}

// CompareAge orders workloads from the oldest to the youngest, and those of one second by kind and name.
func CompareAge(x, y *Workload) int {
	return cmp.Or(x.CreationTimestamp.Compare(y.CreationTimestamp.Time), cmp.Compare(x.Kind, y.Kind), cmp.Compare(x.Namespace, y.Namespace), cmp.Compare(x.Name, y.Name))
}

// Invalidate marks a workload that could not be decoded. Its pools stay as they are.
func (w *Workload) Invalidate(reason error) { w.Err = reason }

// ID returns the workload's application.
func (w *Workload) ID() application.ID {
	return application.NewID(w.APIVersion, w.Kind, w.Namespace, w.Name)
}

// Reference returns the reference to the workload for an event.
func (w *Workload) Reference() corev1.ObjectReference {
	if w.StandIn != nil && w.parentUID == "" {
		return w.StandIn.Reference()
	}
	return corev1.ObjectReference{APIVersion: w.APIVersion, Kind: w.Kind, Namespace: w.Namespace, Name: w.Name, UID: w.UID}
}

// DeepCopyObject implements [runtime.Object].
func (w *Workload) DeepCopyObject() runtime.Object {
	c := *w
	w.DeepCopyInto(&c.ObjectMeta)
	c.Request.Uses = slices.Clone(w.Request.Uses)
	return &c
}

// NeedsSamePools reports whether two versions of a workload lead to the same pools.
func (w *Workload) NeedsSamePools(other *Workload) bool {
	x, y := &w.Request, &other.Request
	sameRequest := slices.Equal(x.Uses, y.Uses) && x.Size == y.Size && x.Reclaim == y.Reclaim && (w.Err == nil) == (other.Err == nil)
	return sameRequest && w.UID == other.UID && w.Parent == other.Parent && w.parentUID == other.parentUID && w.Demand == other.Demand && w.DeletionTimestamp.Equal(other.DeletionTimestamp)
}

// WantedAddresses returns the size of each of the workload's pools. spare is [application.Settings.SpareAddresses]. Without
// a stated size, a pool always has room for a rolling update, so that the update needs no controller.
func (w *Workload) WantedAddresses(spare int64) int64 {
	switch size := w.Request.Size; {
	case w.Suspended:
		return 0
	case size.Fixed:
		return size.Number
	case !size.Stated:
		return w.Replicas + max(spare, w.Surge)
	case w.Updating:
		return w.Replicas + max(size.Number, w.Surge)
	default:
		return w.Replicas + size.Number
	}
}

// NewPool returns an automatic pool for a workload, without a name, a network and addresses.
func NewPool(w *Workload, use application.Use) *v2beta1.SpiderIPPool {
	return application.PoolKey{Application: w.ID(), Use: use}.EmptyPool(w.APIVersion)
}

// PoolName returns the name of a new automatic pool, such as auto4-web-eth0-9a2b3. The suffix comes from the
// workload's UID, unless that name is taken. Two controllers therefore choose the same name.
func PoolName(w *Workload, use application.Use, isTaken func(name string) bool) string {
	const suffixLength = 5
	suffix := string(w.UID)[strings.LastIndexByte(string(w.UID), '-')+1:]
	head := fmt.Sprintf("auto%d-", use.IPVersion)
	ifname := strings.ToLower(strings.NewReplacer("_", "-", ".", "-").Replace(use.Interface))
	room := validation.DNS1123SubdomainMaxLength - len(head) - len(ifname) - len("--") - suffixLength
	workload := strings.TrimRight(strings.ToLower(w.Name[:min(len(w.Name), room)]), ".")
	for {
		name := head + workload + "-" + ifname + "-" + strings.ToLower(suffix[:min(len(suffix), suffixLength)])
		if suffix != "" && !isTaken(name) {
			return name
		}
		suffix = application.Hash(suffix + use.Subnet)
	}
}

// Decode returns the workload in an object of the kind. The workload asks for no pool if its pods use the host's
// network, or if it is the ReplicaSet of a Deployment, which says all that matters.
func Decode(k application.Kind, object *unstructured.Unstructured) *Workload {
	return DecodeFields(k, object, func(path ...string) any {
		value, _, _ := unstructured.NestedFieldNoCopy(object.Object, path...) // A value of another type counts as missing.
		return value
	})
}

// DecodeFields is [Decode] for an object of which only the metadata is decoded. valueAt returns the value of a
// field, or nil.
func DecodeFields(k application.Kind, object metav1.Object, valueAt func(path ...string) any) *Workload {
	w := &Workload{
		APIVersion: k.APIVersion, Kind: k.Kind,
		Name: object.GetName(), Namespace: object.GetNamespace(), UID: object.GetUID(), ResourceVersion: object.GetResourceVersion(),
		CreationTimestamp: object.GetCreationTimestamp(), DeletionTimestamp: object.GetDeletionTimestamp(),
	}
	f := fields(valueAt)
	w.Demand = demandOf(k, f)
	template := strings.TrimSuffix(k.Annotations, ".metadata.annotations")
	w.readParent(metav1.GetControllerOfNoCopy(object), f.strings(template+".metadata.labels", appsv1.DefaultDeploymentUniqueLabelKey, application.RolloutHashLabel))
	if w.Parent.Kind == "Deployment" && w.parentUID != "" {
		w.Parent, w.parentUID = application.ID{}, ""
	} else if f.value(template+".spec.hostNetwork") != true {
		w.Request, w.Err = application.ParseRequest(f.strings(k.Annotations, application.SubnetAnnotation, application.SubnetListAnnotation, application.SizeAnnotation, application.ReclaimAnnotation))
		w.Restored = len(w.Request.Uses) > 0 && f("metadata", "labels", application.RestoreLabel) != nil
	}
	return w
}

// demandOf reads the number of pods from an object. A missing field has Kubernetes' default, as in a manifest.
func demandOf(k application.Kind, f fields) (d Demand) {
	d.Replicas = f.number(cmp.Or(k.Replicas, ".spec.replicas"), 1)
	d.Updating = f.number(".status.replicas", 0) > f.number(".status.updatedReplicas", math.MaxInt32)
	d.Unobserved = f.number(".status.observedGeneration", math.MaxInt32) < f.number(".metadata.generation", 0)
	switch k.GroupKind().String() {
	case "Deployment.apps":
		if f.value(".spec.strategy.type") != "Recreate" {
			d.Surge = f.share(".spec.strategy.rollingUpdate.maxSurge", "25%", d.Replicas)
		}
		fallthrough
	case "StatefulSet.apps":
		d.Updating = f.number(".status.replicas", 0) > f.number(".status.updatedReplicas", 0) // A zero is omitted.
		d.FirstOrdinal = f.number(".spec.ordinals.start", 0)
	case "DaemonSet.apps":
		d.Replicas = f.number(".status.desiredNumberScheduled", 0)
		d.Surge = f.share(".spec.updateStrategy.rollingUpdate.maxSurge", "0%", d.Replicas)
		d.Updating = f.number(".status.currentNumberScheduled", 0) > f.number(".status.updatedNumberScheduled", 0)
	case "Job.batch":
		d.Replicas, d.Finished = f.podsOfJob(".spec"), f.hasCondition("Complete") || f.hasCondition("Failed")
		if f.value(".spec.suspend") == true {
			d.Replicas, d.Suspended = 0, true
		}
	case "CronJob.batch":
		active, _ := f.value(".status.active").([]any)
		d.Replicas = f.podsOfJob(".spec.jobTemplate.spec") * int64(max(len(active), 1))
	default:
		d.Surge = f.share(k.MaxSurge, "0%", d.Replicas)
	}
	return d
}

// fields returns the value of a JSON object's field, or nil.
type fields func(path ...string) any

func (f fields) value(path string) any { return f(application.FieldNames(path)...) }

// strings returns some keys of the map at a path.
func (f fields) strings(path string, keys ...string) map[string]string {
	values := map[string]string{}
	for _, key := range keys {
		if value, ok := f(append(application.FieldNames(path), key)...).(string); ok {
			values[key] = value
		}
	}
	return values
}

// number returns the number at a path, limited to the range of a replica count.
func (f fields) number(path string, missing int64) int64 {
	if n, ok := f.value(path).(int64); ok {
		return min(max(n, 0), math.MaxInt32)
	}
	return missing
}

// share returns the number at a path, or the percentage of total that stands there, rounded up.
func (f fields) share(path, missing string, total int64) int64 {
	percentage, _ := f.value(path).(string)
	n, _ := intstr.GetScaledValueFromIntOrPercent(new(intstr.FromString(cmp.Or(percentage, missing))), int(total), true)
	return min(f.number(path, max(int64(n), 0)), total) // An update replaces at most all pods at once.
}

// podsOfJob returns how many pods the Job with the spec at a path runs at once.
func (f fields) podsOfJob(spec string) int64 {
	return min(f.number(spec+".parallelism", 1), f.number(spec+".completions", math.MaxInt32))
}

func (f fields) hasCondition(name string) bool {
	conditions, _ := f.value(".status.conditions").([]any)
	return slices.ContainsFunc(conditions, func(element any) bool {
		c, _ := element.(map[string]any)
		return c["type"] == name && c["status"] == string(metav1.ConditionTrue)
	})
}
