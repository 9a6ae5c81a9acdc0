package subnetplan

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"strconv"

	"go4.org/netipx"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/application"
	"github.com/holdfast-ipam/holdfast/internal/selection"
)

const (
	// inheritedAnnotation holds a hash of the gateway and routes that a pool has from its subnet. A pool follows
	// the subnet until an administrator gives it others.
	inheritedAnnotation = "holdfast.dev/inherited"
	// closedAnnotation marks a pool that is disabled because its subnet is closed to its namespace.
	closedAnnotation = "holdfast.dev/subnet-closed"
	// maxRanges is the limit that the schema of a pool sets for the items of spec.ips.
	maxRanges = 2048
)

var errNoSubnet = errors.New("the SpiderSubnet does not exist")

// serve gives a workload the pool for one use of the subnet. existing is nil if it has none yet.
func (p *planner) serve(w *application.Workload, use application.Use, existing *pool) {
	open, known := p.isOpenTo(w.Namespace)
	if !open && known {
		p.report(w, ReasonSubnetClosed, "SpiderSubnet %s is closed to namespace %s, so new pods get no address from it: name another subnet, "+
			"or ask an administrator to change its spec.namespaceName or spec.namespaceAffinity", p.Name, w.Namespace)
		return
	}
	if existing != nil {
		existing.wanted, existing.workload = true, w
		p.describeWorkload(existing)
	}
	if !known || p.reportUnusableSubnet(w, use) {
		return
	}
	if existing != nil && !p.isInNetwork(existing) {
		p.report(w, ReasonSubnetUnusable, "SpiderSubnet %s has the network %s, but pool %s has %s: correct the SpiderSubnet, or delete the pool to get a new one",
			p.Name, p.Subnet.Spec.Subnet, existing.next.Name, existing.next.Spec.Subnet)
		return
	}
	target := existing
	if target == nil {
		if p.reportTooManyPools(w) {
			return
		}
		target = &pool{next: application.NewPool(w, use), key: application.PoolKey{Application: w.ID(), Use: use}, workload: w, wanted: true}
		target.next.Name = application.PoolName(w, use, func(name string) bool { return p.names[name] })
		p.pools, p.names[target.next.Name] = append(p.pools, target), true
		p.describeWorkload(target)
	}
	p.followSubnet(target.next)
	p.resize(target)
	if existing == nil && len(target.has) > 0 { // A pool without an address is not created.
		p.poolsOfNamespace[w.Namespace]++
	}
}

// isOpenTo reports whether the subnet serves a namespace. known is false if that depends on labels that are unknown.
// A missing subnet closes nothing.
func (p *planner) isOpenTo(namespace string) (open, known bool) {
	if p.Subnet == nil {
		return true, true
	}
	spec := p.Subnet.Spec.AsPool()
	labels, known := p.NamespaceLabels(namespace)
	dependsOnLabels := len(spec.NamespaceName) == 0 && spec.NamespaceAffinity != nil
	return selection.IsForNamespace(&v2beta1.SpiderIPPool{Spec: *spec}, namespace, labels), known || !dependsOnLabels
}

// isInNetwork reports whether the subnet's network contains a pool's addresses and overlaps its network. That is not
// so if the subnet was created again for another network. The subnet must be valid.
func (p *planner) isInNetwork(pool *pool) bool {
	ours, _ := p.Subnet.Spec.AsPool().Prefix()
	its, _ := pool.next.Spec.Prefix() // The plan changes only valid pools.
	return ours.Overlaps(its) && len(pool.has.Without(Set{netipx.RangeOfPrefix(ours)})) == 0
}

// describeWorkload writes the workload's UID and settings into its pool.
func (p *planner) describeWorkload(pool *pool) {
	w := pool.workload
	pool.next.Labels[application.LabelUID] = string(w.UID)
	pool.next.Labels[application.LabelReclaim] = strconv.FormatBool(w.Request.Reclaim)
	size := w.Request.Size
	if !size.Stated {
		size.Number = p.SpareAddresses
	}
	metav1.SetMetaDataAnnotation(&pool.next.ObjectMeta, application.SizeAnnotation, size.String())
}

// followSubnet gives a pool the subnet's network, gateway and routes, and enables it again if the subnet was closed.
func (p *planner) followSubnet(pool *v2beta1.SpiderIPPool) {
	spec, ours := &p.Subnet.Spec, hashOfRouting(p.Subnet.Spec.Gateway, p.Subnet.Spec.Routes)
	its := hashOfRouting(pool.Spec.Gateway, pool.Spec.Routes)
	if isNew := pool.Spec.Subnet == ""; isNew || its == ours || its == pool.Annotations[inheritedAnnotation] {
		pool.Spec.Gateway, pool.Spec.Routes = spec.Gateway, spec.Routes
		metav1.SetMetaDataAnnotation(&pool.ObjectMeta, inheritedAnnotation, ours)
	}
	pool.Spec.Subnet = spec.Subnet
	if _, ok := pool.Annotations[closedAnnotation]; ok {
		delete(pool.Annotations, closedAnnotation)
		pool.Spec.Disable = false
	}
}

func hashOfRouting(gateway string, routes []v2beta1.Route) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q", gateway, routes))
	return fmt.Sprintf("%x", sum[:8])
}

// resize brings a pool to the size that its workload asks for, as far as the subnet and its limits allow.
// Addresses that no new pod can get do not count, and are dropped once they are unused.
func (p *planner) resize(pool *pool) {
	w := pool.workload
	ofOthers := pool.has.Within(p.Usage.assigned).Without(p.Usage.assignedFrom[pool.next.Name])
	useless := Union(pool.has.Without(p.addrs), pool.has.Within(p.Usage.unusable), ofOthers)
	p.setAddresses(pool, pool.has.Without(useless.Without(p.Usage.Taken)))
	usable := pool.has.Without(useless)
	if !w.Request.Size.Fixed {
		usable = usable.Without(p.Usage.withheld)
	}
	wanted, has := w.WantedAddresses(p.SpareAddresses), usable.Count()
	room, limit := p.roomWithinLimits(pool.key.Application)
	switch change := min(wanted-has, room); {
	case change < 0:
		unused := pool.has.Without(p.Usage.Taken)
		dropped := unused.Without(unused.lowest(unused.Count() + change))
		p.setAddresses(pool, pool.has.Without(dropped))
		has -= dropped.Count()
	case change > 0:
		added := p.free.choose(change, pool.has)
		added = added[:min(len(added), max(maxRanges-len(pool.has), 0))]
		p.free = p.free.Without(added)
		p.setAddresses(pool, Union(pool.has, added))
		has += added.Count()
		if short := change - added.Count(); short > 0 {
			p.Missing, limit = p.Missing+short, ""
		}
	}
	p.reportShortage(pool, has, wanted, limit)
}

// roomWithinLimits returns how many more addresses the subnet's limits allow an application, and names the tighter
// limit. The number is negative if a limit was lowered.
func (p *planner) roomWithinLimits(id application.ID) (room int64, limit string) {
	room = math.MaxInt64
	if most := p.Subnet.Spec.MaxIPsPerApplication; most != nil {
		room, limit = *most-p.ofApplication[id], fmt.Sprintf("spec.maxIPsPerApplication is %d", *most)
	}
	if most := p.Subnet.Spec.MaxIPsPerNamespace; most != nil && *most-p.ofNamespace[id.Namespace] < room {
		room, limit = *most-p.ofNamespace[id.Namespace], fmt.Sprintf("spec.maxIPsPerNamespace is %d", *most)
	}
	return room, limit
}
