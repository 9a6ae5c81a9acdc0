package subnetplan

import (
	"errors"
	"fmt"

	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// These are the reasons of problems, and of the events that report them.
const (
	ReasonSubnetUnusable = "SubnetUnusable"
	ReasonSubnetClosed   = "SubnetClosed"
	ReasonSubnetTooSmall = "SubnetTooSmall"
	ReasonSubnetLimit    = "SubnetLimitReached"
	ReasonPoolTooSmall   = "PoolTooSmall"
)

// Problem says why a workload does not get the addresses that it needs, and what the user can do.
type Problem struct {
	Workload        *subnetdemand.Workload
	Reason, Message string
}

func (p *planner) report(w *subnetdemand.Workload, reason, format string, args ...any) {
	p.Problems = append(p.Problems, Problem{Workload: w, Reason: reason, Message: fmt.Sprintf(format, args...)})
}

// reportUnusableSubnet reports a problem and returns true if no pool can be taken from the subnet for the use.
func (p *planner) reportUnusableSubnet(w *subnetdemand.Workload, use application.Use) bool {
	switch {
	case errors.Is(p.invalid, errNoSubnet):
		p.report(w, ReasonSubnetUnusable, "SpiderSubnet %s does not exist, so no pool is created or resized: create it, or correct annotation %s", p.Name, w.Request.Source)
	case p.invalid != nil:
		p.report(w, ReasonSubnetUnusable, "SpiderSubnet %s is invalid, so no pool is created or resized: %v", p.Name, p.invalid)
	case p.Subnet.Spec.AsPool().Family() != use.IPVersion:
		p.report(w, ReasonSubnetUnusable, "SpiderSubnet %s has the network %s, but annotation %s names it under ipv%d: correct the annotation",
			p.Name, p.Subnet.Spec.Subnet, w.Request.Source, use.IPVersion)
	default:
		return false
	}
	return true
}

// describeReachedLimit names the limit that lets an application have no further address.
func (p *planner) describeReachedLimit(id application.ID) string {
	spec := &p.Subnet.Spec
	if most := spec.MaxIPsPerApplication; most != nil && p.ofApplication[id] >= *most {
		return fmt.Sprintf("spec.maxIPsPerApplication is %d", *most)
	}
	if most := spec.MaxIPsPerNamespace; most != nil {
		return fmt.Sprintf("spec.maxIPsPerNamespace is %d", *most)
	}
	return ""
}

// reportShortage reports a problem if a pool has fewer usable addresses than its workload asks for or needs.
func (p *planner) reportShortage(pool *pool, subnetIsShort bool) {
	w, has, wanted := pool.workload, pool.size-p.lack(pool), pool.size
	gets := fmt.Sprintf("%s gets %d of %d addresses from SpiderSubnet %s", pool.key.Interface, has, wanted, p.Name)
	if aside := p.setAside; has < wanted && aside > 0 {
		gets = fmt.Sprintf("%d addresses are set aside for restored pods and SpiderEndpoints that await their application, and %s", aside, gets)
	}
	switch {
	case has < wanted && !subnetIsShort:
		p.report(w, ReasonSubnetLimit, "%s, whose %s: ask for fewer, or ask an administrator to raise the limit", gets, p.describeReachedLimit(pool.key.Application))
	case has < wanted:
		p.report(w, ReasonSubnetTooSmall, "%s, which has no more: add addresses to its spec.ips, or shrink another pool (kubectl holdfast show subnet/%s)", gets, p.Name)
	case !w.Request.Size.Fixed:
	case wanted < w.Replicas:
		p.report(w, ReasonPoolTooSmall, "annotation %s gives %d addresses to %d pods: raise the number, or remove the annotation", application.SizeAnnotation, wanted, w.Replicas)
	case wanted == w.Replicas && w.Surge > 0:
		p.report(w, ReasonPoolTooSmall, "annotation %s leaves no address for the additional pods of a rolling update: raise the number to %d, or set maxSurge to 0",
			application.SizeAnnotation, w.Replicas+w.Surge)
	}
}
