package subnetview

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// ownersValue is the Helm value that lists the kinds of operators.
const ownersValue = "ipam.spiderSubnet.autoPool.owners"

// ExplainShortage says why an automatic pool is missing, or smaller than its application needs. The result is
// empty if the pool is in order, or if the objects that would tell could not be read.
func (c *Cluster) ExplainShortage(key application.PoolKey) string {
	id := key.Application
	_, isListed := c.Settings.KindOf(id)
	w, known := c.catalog().Find(id)
	switch {
	case c.Subnets[key.Subnet] == nil:
		return fmt.Sprintf("SpiderSubnet %s does not exist: create it, or name another one in the pod template", key.Subnet)
	case !isListed && !key.Application.IsRollout():
		return fmt.Sprintf("the kind %s gets no automatic pools: add it to the Helm value %s", id.GroupKind(), ownersValue)
	case !known:
		return ""
	case isGone(w):
		return fmt.Sprintf("%s is gone, so it gets no pool", id)
	case w.Err != nil:
		return fmt.Sprintf("the pod template of %s has an invalid %v", id, w.Err)
	case !slices.Contains(w.Request.Uses, key.Use):
		return fmt.Sprintf("the pod template of %s does not name SpiderSubnet %s for %s, and only the template counts: "+
			"write the annotation there, or replace this pod", id, key.Subnet, key.Interface)
	}
	var reasons []string
	plan := c.plan(key.Subnet)
	for _, change := range plan.Changes {
		if len(change.Added) > 0 && application.KeyOfPool(change.Is) == key {
			reasons = append(reasons, c.describePendingChange(&change))
		} else if listsOtherJobs(&change) && application.KeyOfPool(change.Is) == key {
			reasons = append(reasons, fmt.Sprintf("the controller has yet to open pool %s to the Jobs of %s: %s", change.Is.Name, id, c.AdviceOnController()))
		}
	}
	for _, p := range plan.Problems {
		if p.Workload.ID() == id && !slices.Contains(reasons, p.Message) {
			reasons = append(reasons, p.Message)
		}
	}
	return strings.Join(reasons, "; ")
}

func listsOtherJobs(c *subnetplan.Change) bool {
	return c.Is != nil && c.Was != nil && c.Is.Annotations[application.JobsAnnotation] != c.Was.Annotations[application.JobsAnnotation]
}

// NeedsNoAddress reports whether an application asks for pools without any address. It then gets none.
func (c *Cluster) NeedsNoAddress(id application.ID) bool {
	w := c.Workloads[id]
	if w == nil || len(w.Request.Uses) == 0 {
		return false
	}
	return w.Finished || w.WantedAddresses(c.Settings.SpareAddresses) == 0
}

func isGone(w *subnetdemand.Workload) bool { return w == nil || w.DeletionTimestamp != nil }

// Shortage says why an application does not get the addresses that it needs, or does not have them yet.
type Shortage struct {
	Application string `json:"application"`
	Reason      string `json:"reason"`
}

// ShortagesIn returns the shortages of the applications that name a subnet, the oldest application first.
func (c *Cluster) ShortagesIn(subnet string) (shortages []Shortage) {
	plan := c.plan(subnet)
	for _, p := range plan.Problems {
		if s := (Shortage{p.Workload.ID().String(), p.Message}); !slices.Contains(shortages, s) {
			shortages = append(shortages, s)
		}
	}
	for _, change := range plan.Changes {
		if len(change.Added) > 0 {
			shortages = append(shortages, Shortage{application.KeyOfPool(change.Is).Application.String(), c.describePendingChange(&change)})
		}
	}
	return shortages
}

// describePendingChange describes a change that adds addresses to a pool, and that the controller has not written.
func (c *Cluster) describePendingChange(change *subnetplan.Change) string {
	return "the controller has yet to " + DescribeGrowth(change) + ": " + c.AdviceOnController()
}

// DescribeGrowth describes a change that adds addresses to a pool, as a phrase that begins with a verb.
func DescribeGrowth(change *subnetplan.Change) string {
	if change.Was == nil {
		return fmt.Sprintf("create pool %s with %s", change.Is.Name, FormatSet(change.Added))
	}
	return fmt.Sprintf("add %s to pool %s", FormatSet(change.Added), change.Is.Name)
}

// AdviceOnController tells a user where to look if the controller does not write a change.
func (c *Cluster) AdviceOnController() string {
	const pods = "(kubectl get pods -A -l app.kubernetes.io/name=holdfast,app.kubernetes.io/component=controller)"
	if c.NoController {
		return "no controller is running " + pods
	}
	return "if that lasts, read its log " + pods
}

// ExplainOrphan says why an automatic pool stays although the controller does not serve its application. The
// text is empty if the pool is served, or if that is unknown. isFault is false if the pool stays on purpose.
func (c *Cluster) ExplainOrphan(pool *v2beta1.SpiderIPPool) (text string, isFault bool) {
	key := application.KeyOfPool(pool)
	_, isListed := c.Settings.KindOf(key.Application)
	w, known := c.catalog().Find(key.Application)
	const unmanaged = "so nothing resizes or deletes the pool"
	switch {
	case pool.DeletionTimestamp != nil:
		return "it is being deleted, and stays until its addresses are unused", false
	case !c.Settings.MakesPools():
		return "automatic pools are switched off (ipam.spiderSubnet.autoPool.enable), " + unmanaged, true
	case !isListed && !key.Application.IsRollout():
		return fmt.Sprintf("the kind %s is not in the Helm value %s, %s", key.Application.GroupKind(), ownersValue, unmanaged), true
	case c.Subnets[key.Subnet] == nil:
		return fmt.Sprintf("SpiderSubnet %s is gone, so the pool is not resized, and stays for the pods of its application", key.Subnet), true
	case !known || !isGone(w):
		return "", false
	case pool.Labels[application.LabelUID] == "":
		return "it comes from an export, and awaits its application", false
	case pool.Labels[application.LabelReclaim] != "true":
		return "its application is gone, and " + application.ReclaimAnnotation + "=false keeps the pool", false
	}
	return "its application is gone, and " + c.explainDelayedDeletion(pool), true
}

func (c *Cluster) explainDelayedDeletion(pool *v2beta1.SpiderIPPool) string {
	isDeletion := func(change subnetplan.Change) bool { return change.Is == nil && change.Was.Name == pool.Name }
	if slices.ContainsFunc(c.plan(pool.Labels[application.LabelSubnet]).Changes, isDeletion) {
		return "the controller has yet to delete the pool: " + c.AdviceOnController()
	}
	due := pool.CreationTimestamp.Add(subnetplan.RestoreGrace)
	if len(addressesOf(&pool.Spec).Within(c.addressUsage().Taken)) == 0 && c.Now.Before(due) {
		return "the pool is new, so it waits until " + due.UTC().Format(time.RFC3339) + " for a restore of the application"
	}
	return fmt.Sprintf("the pool stays while addresses are in use or retained (kubectl holdfast show pool/%s)", pool.Name)
}

// FormatSet returns the first ranges of a set for a message, and counts the others.
func FormatSet(addrs subnetplan.Set) string {
	return FormatRanges(v2beta1.FormatRanges(addrs.IPSet()))
}

// FormatRanges joins the first ranges for a message, and counts the others.
func FormatRanges(ranges []string) string {
	const shown = 4
	return cmp.Or(bounded.JoinFirst(ranges, ",", shown, "and %d more ranges"), "no address")
}
