package subnetplan

import (
	"errors"
	"strconv"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

const (
	// RestoreGrace is how long a new pool waits for its application and its subnet. A restore from a backup
	// creates the three in any order. The pool does not wait if it was there when they were deleted.
	RestoreGrace = 10 * time.Minute
	// writeLatency is how long after a deletion a controller may still create a pool for the deleted object.
	writeLatency = 5 * time.Second
)

// retire handles a pool that no workload asks for, or whose namespace the subnet does not serve. Such a pool keeps
// its addresses, so that an application which returns finds them all. It is deleted once no address is in use.
func (p *planner) retire(pool *pool) {
	w, labels := pool.workload, pool.next.Labels
	open, known := p.isOpenTo(pool.key.Application.Namespace)
	if !open && known {
		p.close(pool)
		return
	}
	if known && p.invalid == nil && p.isInNetwork(pool) {
		p.followSubnet(pool.next)
	}
	delete(pool.next.Annotations, application.JobsAnnotation)
	delete(pool.next.Annotations, application.SurplusAnnotation)
	if p.hasSuccessor(pool) {
		pool.deleted = !p.isUsed(pool) && !application.IsImported(pool.stored)
		p.dropUnused(pool)
		return
	}
	if w != nil && len(w.Request.Uses) > 0 && !w.IsRunning() && string(w.UID) == labels[application.LabelUID] {
		labels[application.LabelReclaim] = strconv.FormatBool(w.Request.Reclaim) // The last change of the workload counts.
	}
	if labels[application.LabelUID] == "" || p.isUsed(pool) {
		return
	}
	var goneAt time.Time
	switch {
	case w == nil:
	case w.DeletionTimestamp != nil:
		goneAt = w.DeletionTimestamp.Time
	case w.Err != nil || w.Updating || w.Unobserved || !p.isEnabled(pool.key.IPVersion):
		return // Pods of an earlier template may still need the pool.
	default:
		goneAt = p.Now
	}
	if labels[application.LabelReclaim] == "true" || len(pool.has) == 0 { // An empty pool has nothing to keep.
		pool.deleted = p.hasWaitedEnough(pool, goneAt)
	} else if errors.Is(p.invalid, errNoSubnet) {
		pool.deleted = p.hasWaitedEnough(pool, goneAt) && p.hasWaitedEnough(pool, p.DeletedAt)
	}
}

// close disables a pool whose namespace the subnet does not serve, and takes back its unused addresses.
func (p *planner) close(pool *pool) {
	if !pool.next.Spec.Disable {
		pool.next.Spec.Disable = true
		metav1.SetMetaDataAnnotation(&pool.next.ObjectMeta, closedAnnotation, "true")
	}
	pool.deleted = !p.isUsed(pool)
	p.dropUnused(pool)
}

// hasSuccessor reports whether another pool serves the application in a pool's place.
func (p *planner) hasSuccessor(pool *pool) bool {
	first := p.byKey[pool.key]
	return first != nil && first != pool && first.resizable
}

func (p *planner) dropUnused(pool *pool) { p.setAddresses(pool, pool.has.Within(p.Usage.Taken)) }

// isUsed reports whether a pod may have an address from the pool, or may keep one.
func (p *planner) isUsed(pool *pool) bool {
	return len(pool.has.Within(p.Usage.Taken).Without(p.Usage.ofHosts)) > 0 || len(p.Usage.assignedFrom[pool.stored.Name]) > 0
}

// hasWaitedEnough reports whether the pool may stop waiting for a missing object. deletedAt is when that object was
// deleted, or zero if that is unknown.
func (p *planner) hasWaitedEnough(pool *pool, deletedAt time.Time) bool {
	created := pool.stored.CreationTimestamp.Time
	due := created.Add(RestoreGrace)
	if created.Before(deletedAt.Add(writeLatency)) || !p.Now.Before(due) {
		return true
	}
	p.RecheckNoLaterThan(due)
	return false
}
