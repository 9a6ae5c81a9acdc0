package autopools

import (
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/lease"
)

const maxRangesInEvent = 8

// report logs the changes that were written, and tells the workloads of them. It reports problems only once the
// subnet has settled, because the addresses that one plan frees serve the next.
func (r *reconciler) report(state *subnetplan.State, result *syncResult) {
	subnet := state.Name
	var warnings []reconcile.LastingEvent
	for i := range result.Changes {
		switch c, err := &result.Changes[i], result.Errors[i]; {
		case err == nil:
			r.reportChange(subnet, c)
		case c.Workload != nil && !errors.Is(err, lease.ErrConflict):
			warnings = append(warnings, reconcile.Warning(c.Workload.Reference(), "PoolNotWritten", err.Error()))
		}
	}
	if slices.Contains(result.Errors, nil) {
		return // The written pools queue the subnet again.
	}
	for _, p := range result.Problems {
		warnings = append(warnings, reconcile.Warning(p.Workload.Reference(), p.Reason, p.Message))
	}
	if len(result.BeyondLimit) > 0 && state.Subnet != nil {
		about := corev1.ObjectReference{APIVersion: v2beta1.GroupVersion().String(), Kind: "SpiderSubnet", Name: subnet, UID: state.Subnet.UID}
		warnings = append(warnings, reconcile.Warning(about, subnetplan.ReasonSubnetLimit, "in the last survey, the pods of these namespaces had more addresses from another IPAM "+
			"than spec.maxIPsPerNamespace allows: "+holder.JoinFirstNames(result.BeyondLimit, maxRangesInEvent)+". No pool gets them: replace these pods, or close the subnet to a namespace that forges its network status"))
	}
	r.lasting.Set("subnet "+subnet, warnings...)
	r.Metrics.SetSubnetShortage(subnet, result.Missing)
}

// reportChange logs which addresses a pool has gained and lost, for those who keep firewall rules.
func (r *reconciler) reportChange(subnet string, c *subnetplan.Change) {
	pool, reason := c.Is, "PoolResized"
	switch {
	case c.Is == nil:
		pool, reason = c.Was, "PoolDeleted"
	case c.Was == nil:
		reason = "PoolCreated"
	case len(c.Added)+len(c.Removed) == 0:
		return
	}
	r.Log.Info("automatic pool", "change", reason, "pool", pool.Name, "subnet", subnet, "application", application.KeyOfPool(pool).Application.String(),
		"added", v2beta1.FormatRanges(c.Added.IPSet()), "removed", v2beta1.FormatRanges(c.Removed.IPSet()))
	if c.Is == nil || c.Workload == nil {
		return
	}
	has := "no address"
	if len(pool.Spec.IPs) > 0 {
		has = holder.JoinFirstNames(pool.Spec.IPs, maxRangesInEvent)
	}
	r.Caches.Events.Event(new(c.Workload.Reference()), corev1.EventTypeNormal, reason, fmt.Sprintf("pool %s of SpiderSubnet %s has %s", pool.Name, subnet, has))
}

// reportAnnotationError tells a workload that its annotations are invalid. A nil error ends the report.
func (r *reconciler) reportAnnotationError(w *subnetdemand.Workload, err error) {
	var warnings []reconcile.LastingEvent
	if err != nil && !w.Finished {
		warnings = append(warnings, reconcile.Warning(w.Reference(), "InvalidSubnetAnnotation", "no pool is created or resized: in the pod template, "+err.Error()))
	}
	r.lasting.Set(string(w.UID), warnings...)
}
