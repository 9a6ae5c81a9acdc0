package subnetplan

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"go4.org/netipx"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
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

// serveApplications finds the applications of the workloads that name the subnet, and serves the oldest first.
func (p *planner) serveApplications() {
	var keys []application.PoolKey
	workloads, members := map[application.PoolKey]*subnetdemand.Workload{}, map[application.PoolKey][]*subnetdemand.Workload{}
	for _, w := range slices.SortedFunc(slices.Values(p.Workloads), subnetdemand.CompareAge) {
		for _, use := range w.Request.Uses {
			if use.Subnet != p.Name || !p.isEnabled(use.IPVersion) {
				continue
			}
			key, served := application.PoolKey{Application: w.ID(), Use: use}, w
			if w.Parent != (application.ID{}) && p.byKey[key] == nil { // A member that has a pool goes on using it.
				if parent, _ := p.find(w.Parent); w.SharesPoolOf(parent, use) {
					key.Application, served = w.Parent, parent
				}
			}
			if served != w && w.IsRunning() {
				members[key] = append(members[key], w)
			}
			if workloads[key] == nil && served.IsRunning() && slices.Contains(served.Request.Uses, use) {
				keys, workloads[key] = append(keys, key), served
			}
		}
	}
	for _, key := range keys {
		p.serve(workloads[key], key, members[key])
	}
}

// find returns the workload of an application. It is nil if it is unknown.
func (p *planner) find(id application.ID) (w *subnetdemand.Workload, known bool) {
	if w, known = p.found[id]; known {
		return w, true
	}
	if w, known = p.Find(id); !known {
		return nil, false
	}
	p.found[id] = w
	return w, true
}

// serve finds or makes a workload's pool for one use of the subnet, and decides its size.
func (p *planner) serve(w *subnetdemand.Workload, key application.PoolKey, members []*subnetdemand.Workload) {
	open, known := p.isOpenTo(w.Namespace)
	if !open && known {
		p.report(w, ReasonSubnetClosed, "SpiderSubnet %s is closed to namespace %s, so new pods get no address from it: name another subnet, "+
			"or ask an administrator to change its spec.namespaceName or spec.namespaceAffinity", p.Name, w.Namespace)
		return
	}
	target := p.byKey[key]
	if target != nil {
		p.describeWorkload(target, w, members)
	}
	if !known || p.reportUnusableSubnet(w, key.Use) {
		return
	}
	if target == nil {
		target = &pool{next: subnetdemand.NewPool(w, key.Use), key: key}
		target.next.Name = subnetdemand.PoolName(w, key.Use, func(name string) bool { return p.names[name] || p.IsDistantPool != nil && p.IsDistantPool(name) })
		p.pools, p.byKey[key], p.names[target.next.Name] = append(p.pools, target), target, true
		p.describeWorkload(target, w, members)
	} else if !p.isInNetwork(target) {
		p.report(w, ReasonSubnetUnusable, "SpiderSubnet %s has the network %s, but pool %s has %s: correct the SpiderSubnet, or delete the pool to get a new one",
			p.Name, p.Subnet.Spec.Subnet, target.next.Name, target.next.Spec.Subnet)
		return
	}
	var pods int64
	for _, m := range members {
		pods += m.Replicas
	}
	if target.size = w.WantedAddresses(p.SpareAddresses); !w.Request.Size.Fixed {
		target.size = max(target.size, pods)
	}
	p.followSubnet(target.next)
	p.dropUseless(target)
	target.resizable, target.mayHaveSurplus = true, true
	p.served = append(p.served, target)
	p.servedOfApplication[key.Application] = append(p.servedOfApplication[key.Application], target)
	p.servedOfNamespace[w.Namespace] = append(p.servedOfNamespace[w.Namespace], target)
}

func (p *planner) isClosedTo(namespace string) bool {
	open, known := p.isOpenTo(namespace)
	return known && !open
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

// describeWorkload writes the workload's UID, settings and Jobs into its pool.
func (p *planner) describeWorkload(pool *pool, w *subnetdemand.Workload, members []*subnetdemand.Workload) {
	pool.wanted, pool.workload = true, w
	pool.next.Labels[application.LabelUID] = string(w.UID)
	pool.next.Labels[application.LabelReclaim] = strconv.FormatBool(w.Request.Reclaim)
	size := w.Request.Size
	if !size.Stated {
		size.Number = p.SpareAddresses
	}
	metav1.SetMetaDataAnnotation(&pool.next.ObjectMeta, application.SizeAnnotation, size.String())
	delete(pool.next.Annotations, application.JobsAnnotation)
	if jobs := subnetdemand.ListJobs(members, p.Now); jobs != "" {
		pool.next.Annotations[application.JobsAnnotation] = jobs
	}
}

// followSubnet gives a pool the subnet's network, gateway, routes and kind of link, and enables it again if the subnet was closed.
func (p *planner) followSubnet(pool *v2beta1.SpiderIPPool) {
	spec, ours := &p.Subnet.Spec, hashOfRouting(p.Subnet.Spec.Gateway, p.Subnet.Spec.Routes)
	its := hashOfRouting(pool.Spec.Gateway, pool.Spec.Routes)
	if isNew := pool.Spec.Subnet == ""; isNew || its == ours || its == pool.Annotations[inheritedAnnotation] {
		pool.Spec.Gateway, pool.Spec.Routes = spec.Gateway, spec.Routes
		metav1.SetMetaDataAnnotation(&pool.ObjectMeta, inheritedAnnotation, ours)
	}
	pool.Spec.Subnet = spec.Subnet
	if routed, ok := p.Subnet.Annotations[v1alpha1.RoutedAnnotation]; ok {
		metav1.SetMetaDataAnnotation(&pool.ObjectMeta, v1alpha1.RoutedAnnotation, routed)
	}
	if _, ok := pool.Annotations[closedAnnotation]; ok {
		delete(pool.Annotations, closedAnnotation)
		pool.Spec.Disable = false
	}
}

func hashOfRouting(gateway string, routes []v2beta1.Route) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q", gateway, routes))
	return fmt.Sprintf("%x", sum[:8])
}
