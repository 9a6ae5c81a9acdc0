package application

import (
	"cmp"
	"fmt"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

const prefix = "ipam.spidernet.io/"

// An automatic pool has these labels. They are Spiderpool's, so each IPAM can adopt the other's pools.
const (
	// LabelSubnet names the SpiderSubnet of a pool. Pools that a person wrote have it too.
	LabelSubnet = prefix + "owner-spider-subnet"
	// LabelName marks a pool as automatic.
	LabelName = prefix + "owner-application-name"
	// LabelUID is missing from a pool that was applied from an export, and still awaits its application.
	LabelUID = prefix + "owner-application-uid"
	// LabelReclaim is "true" if the pool is deleted after its application.
	LabelReclaim = ReclaimAnnotation

	labelGroupVersion = prefix + "owner-application-gv"
	labelKind         = prefix + "owner-application-kind"
	labelNamespace    = prefix + "owner-application-namespace"
	labelInterface    = prefix + "interface"
	labelIPVersion    = prefix + "ip-version"

	// affinityPrefix begins the keys in spec.podAffinity that describe a pod's owner, and not its labels.
	affinityPrefix = prefix + "app-"
)

// The controller notes these annotations on automatic pools.
const (
	// JobsAnnotation lists the running Jobs of a CronJob whose names do not show it, separated by commas.
	JobsAnnotation = "holdfast.dev/jobs"
	// SurplusAnnotation says how many addresses the application has not needed, and since when.
	SurplusAnnotation = "holdfast.dev/surplus"
	// ExportedAnnotation is the [HashOfAddresses] of a pool as an export has it.
	ExportedAnnotation = "holdfast.dev/exported-addresses"
)

// PoolKey identifies the automatic pool of an application for one subnet and interface.
type PoolKey struct {
	Application ID
	Use
}

// IsAutomatic reports whether a pool belongs to one application.
func IsAutomatic(pool *v2beta1.SpiderIPPool) bool { return pool.Labels[LabelName] != "" }

// PoolIndex is the name of the informer index that [IndexPool] defines.
const PoolIndex = "application"

// IndexPool indexes an automatic pool by the [ID.IndexKey] of each workload that it serves.
func IndexPool(pool *v2beta1.SpiderIPPool) (keys []string, _ error) {
	for _, id := range ServedBy(pool) {
		keys = append(keys, id.IndexKey())
	}
	return keys, nil
}

// ServedBy returns the application of an automatic pool, and the Jobs that the pool lists.
func ServedBy(pool *v2beta1.SpiderIPPool) []ID {
	if !IsAutomatic(pool) {
		return nil
	}
	ids := []ID{KeyOfPool(pool).Application}
	for job := range strings.FieldsFuncSeq(pool.Annotations[JobsAnnotation], func(r rune) bool { return r == ',' }) {
		ids = append(ids, NewID("batch/v1", "Job", ids[0].Namespace, job))
	}
	return ids
}

// IndexKey returns the ID as one string.
func (id ID) IndexKey() string { return id.Group + "/" + id.Kind + "/" + id.Namespace + "/" + id.Name }

// KeyOfPool returns the key in the labels of an automatic pool.
func KeyOfPool(pool *v2beta1.SpiderIPPool) PoolKey {
	l := pool.Labels
	return PoolKey{
		Application: NewID(APIVersionOfPool(pool), l[labelKind], l[labelNamespace], l[LabelName]),
		Subnet:      l[LabelSubnet], Interface: l[labelInterface], IPVersion: pool.Spec.Family(),
	}
}

// APIVersionOfPool returns the API version of the workload that has an automatic pool.
func APIVersionOfPool(pool *v2beta1.SpiderIPPool) string {
	return strings.Replace(pool.Labels[labelGroupVersion], "_", "/", 1)
}

// IsImported reports whether an automatic pool comes from an export or a backup.
func IsImported(pool *v2beta1.SpiderIPPool) bool {
	_, hasUID := pool.Labels[LabelUID]
	isMarked := !hasUID || pool.Labels[RestoreLabel] != "" || pool.Annotations[ExportedAnnotation] != ""
	return IsAutomatic(pool) && isMarked
}

// Displaces reports whether an imported pool takes the unused addresses that it shares with another pool. That is
// so if the controller has made the other one from the same subnet.
func Displaces(pool, other *v2beta1.SpiderIPPool) bool {
	return IsImported(pool) && IsAutomatic(other) && !IsImported(other) && pool.Labels[LabelSubnet] == other.Labels[LabelSubnet]
}

// HashOfAddresses returns the value of [ExportedAnnotation] for the addresses of a pool, or "" if they are invalid.
func HashOfAddresses(spec *v2beta1.IPPoolSpec) string {
	addrs, err := spec.Addresses()
	if err != nil {
		return ""
	}
	return Hash(fmt.Sprint(addrs.Ranges()))[:16]
}

// RepeatsExport reports whether an update would give an automatic pool the addresses again that it has in an export.
func RepeatsExport(is, was *v2beta1.SpiderIPPool) bool {
	if !IsAutomatic(is) || !IsAutomatic(was) {
		return false
	}
	written, stored := HashOfAddresses(&is.Spec), HashOfAddresses(&was.Spec)
	return written != "" && stored != "" && written != stored && written == cmp.Or(is.Annotations[ExportedAnnotation], was.Annotations[ExportedAnnotation])
}

// ComparePoolRank orders pools that compete for an application or an address: imported ones first, then from the
// oldest to the youngest, and pools of one second by name.
func ComparePoolRank(x, y *v2beta1.SpiderIPPool) int {
	switch {
	case IsImported(x) == IsImported(y):
		return cmp.Or(x.CreationTimestamp.Compare(y.CreationTimestamp.Time), strings.Compare(x.Name, y.Name))
	case IsImported(x):
		return -1
	}
	return 1
}

// PodLabelSelector returns the part of a pool's spec.podAffinity that applies to the labels of a pod, or nil.
func PodLabelSelector(pool *v2beta1.SpiderIPPool) *metav1.LabelSelector {
	affinity := pool.Spec.PodAffinity
	if affinity == nil || !IsAutomatic(pool) {
		return affinity
	}
	rest := &metav1.LabelSelector{MatchExpressions: affinity.MatchExpressions}
	for key, value := range affinity.MatchLabels {
		if !strings.HasPrefix(key, affinityPrefix) {
			rest = metav1.AddLabelToSelector(rest, key, value)
		}
	}
	return rest
}

// FieldManager is the field manager with which the controller writes automatic pools. The webhook refuses other
// clients' edits of their addresses. Any client that may write pools can use this name, so the refusal guards
// against mistakes only.
const FieldManager = "holdfast-autopools"

// EmptyPool returns a pool that has the key, and nothing else. It also names the workload's namespace in
// spec.namespaceName, because spec.podAffinity alone speaks of the labels of a pod, which any tenant can write.
func (k PoolKey) EmptyPool(apiVersion string) *v2beta1.SpiderIPPool {
	id := k.Application
	_, version := splitAPIVersion(apiVersion)
	return &v2beta1.SpiderIPPool{
		Labels: map[string]string{
			LabelSubnet: k.Subnet, labelInterface: k.Interface, labelIPVersion: fmt.Sprintf("IPv%d", k.IPVersion),
			labelGroupVersion: strings.Replace(apiVersion, "/", "_", 1), labelKind: id.Kind, labelNamespace: id.Namespace, LabelName: id.Name,
		},
		Spec: v2beta1.IPPoolSpec{
			IPVersion: &k.IPVersion, NamespaceName: []string{id.Namespace},
			PodAffinity: &metav1.LabelSelector{MatchLabels: map[string]string{
				affinityPrefix + "api-group": id.Group, affinityPrefix + "api-version": version,
				affinityPrefix + "kind": id.Kind, affinityPrefix + "namespace": id.Namespace, affinityPrefix + "name": id.Name,
			}},
		},
	}
}
