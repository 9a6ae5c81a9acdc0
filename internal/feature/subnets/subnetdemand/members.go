package subnetdemand

import (
	"cmp"
	"slices"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// The Jobs of a CronJob and the ReplicaSets of a Deployment or of an Argo Rollout are members of that parent, and
// use its pools. ReplicaSets stand in for a parent that is not read, as a Rollout, or that is not there, as
// during a restore or after a deletion with --cascade=orphan.

// readParent sets the parent of a member. The owner reference decides. A ReplicaSet without one belongs to the
// parent that would adopt it.
func (w *Workload) readParent(owner *metav1.OwnerReference, podLabels map[string]string) {
	var ofRevision application.ID
	if w.ID().IsReplicaSet() {
		ofRevision = application.ParentOfRevision(w.Namespace, w.Name, podLabels)
		w.Finished = ofRevision != application.ID{} && w.Replicas == 0
	}
	if owner == nil {
		w.Parent = ofRevision
		return
	}
	id := application.NewID(owner.APIVersion, owner.Kind, w.Namespace, owner.Name)
	if isRun := w.ID().IsJob() && id.Group == batchv1.GroupName && id.Kind == "CronJob"; isRun || id == ofRevision {
		w.Parent, w.parentUID = id, owner.UID
	}
}

// Catalog finds applications among the workloads of a cluster.
type Catalog struct {
	// FindWorkload returns a workload, or nil if there is none. It may return the last version of a deleted
	// workload, with a deletion timestamp. known is false if the objects of the kind cannot be read.
	FindWorkload func(application.ID) (w *Workload, known bool)
	// MembersOf returns the workloads with this [Workload.Parent], in any order.
	MembersOf func(application.ID) []*Workload
}

// IndexMembers returns [Catalog.MembersOf] for a fixed set of workloads.
func IndexMembers(all map[application.ID]*Workload) func(application.ID) []*Workload {
	byParent := map[application.ID][]*Workload{}
	for _, w := range all {
		byParent[w.Parent] = append(byParent[w.Parent], w)
	}
	return func(id application.ID) []*Workload { return byParent[id] }
}

// Find is FindWorkload, except that ReplicaSets stand in for their parent.
func (c Catalog) Find(id application.ID) (w *Workload, known bool) {
	w, known = c.FindWorkload(id)
	lacksTemplate := id.IsRollout() && w != nil && len(w.Request.Uses) == 0
	isThere := w.IsRunning() && !lacksTemplate
	if mayHaveStandIn := id.IsRollout() || id.GroupKind().String() == "Deployment.apps"; isThere || !mayHaveStandIn {
		return w, known
	}
	_, setsKnown := c.FindWorkload(application.NewID("apps/v1", "ReplicaSet", id.Namespace, id.Name))
	if members := c.MembersOf(id); setsKnown && len(members) > 0 {
		w = standIn(id, members)
	}
	if id.IsRollout() {
		return w, setsKnown
	}
	return w, known
}

// standIn returns the parent of ReplicaSets. It has the template of the youngest that runs pods.
func standIn(id application.ID, members []*Workload) *Workload {
	current := slices.MaxFunc(members, func(x, y *Workload) int {
		return cmp.Or(cmp.Compare(min(x.Replicas, 1), min(y.Replicas, 1)), CompareAge(x, y))
	})
	w := *current
	w.Kind, w.Name, w.UID, w.Parent, w.StandIn = id.Kind, id.Name, cmp.Or(current.parentUID, current.UID), application.ID{}, current
	w.CreationTimestamp = slices.MinFunc(members, CompareAge).CreationTimestamp
	for _, m := range members {
		if m != current && m.Replicas > 0 {
			w.Replicas, w.Updating = max(w.Replicas, m.Replicas), true
		}
	}
	if id.IsRollout() {
		w.APIVersion, w.Finished = application.RolloutAPIVersion, false
		if !w.Request.Size.Fixed {
			w.Surge = (w.Replicas + 3) / 4 // A canary's maxSurge is 25% by default.
		}
	}
	return &w
}

// SharesPoolOf reports whether a workload uses the pool of its parent, which is the result of [Catalog.Find].
func (w *Workload) SharesPoolOf(parent *Workload, use application.Use) bool {
	switch {
	case w.Parent == application.ID{}:
		return false
	case !parent.IsRunning() || parent.StandIn != nil || parent.Err != nil:
		return true
	case w.parentUID == "": // A parent adopts the ReplicaSets that were there before it.
		return w.Restored || w.CreationTimestamp.Before(&parent.CreationTimestamp)
	}
	return !w.ID().IsJob() || slices.Contains(parent.Request.Uses, use)
}

// ListJobs returns the value of [application.JobsAnnotation] for the members of a pool, which are ordered by age.
func ListJobs(members []*Workload, now time.Time) string {
	var names []string
	for _, m := range members {
		if m.ID().IsJob() && m.Replicas > 0 && application.ParentOfScheduledRun(m.ID(), now, application.ScheduleTolerance/2) != m.Parent {
			names = append(names, m.ID().Name)
		}
	}
	return strings.Join(names[:min(len(names), bounded.ListedJobs)], ",")
}
