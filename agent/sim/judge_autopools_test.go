package sim

import (
	"cmp"
	"math"
	"net/http"
	"net/netip"
	"slices"

	"go4.org/netipx"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// This file has what must hold for automatic pools.

// simSubnets is the state of a run that plays subnets.
type simSubnets struct {
	deployments []*simDeployment
	// plannedAt has, for a stored pool, the API server's version when the earliest plan began that changes it.
	plannedAt map[memapi.Object]uint64
	// answeredAt has the API server's version when a sandbox got an address from an automatic pool.
	answeredAt map[simUse]uint64
	// judged is the version up to which the writes of pools are judged.
	judged uint64
}

// simUse is an address that a sandbox has from a pool.
type simUse struct {
	sandbox *simSandbox
	pool    string
	addr    netip.Addr
}

// checkApplication fails if a pod has got a new address from a pool that is not meant for it.
func (h *sim) checkApplication(p *simPod, s *simSandbox, addr netip.Addr) {
	i := slices.IndexFunc(p.node.disk.Entries(), func(e lessee.Entry) bool { return e.Addr == addr })
	if !h.plays.subnets || i < 0 {
		return
	}
	detail, _ := cluster.DecodeAddressConfig(p.node.disk.Entries()[i].Detail)
	owner, isAutomatic := h.ownerOfEarlierPool(detail.Pool)
	if !isAutomatic {
		if p.deployment != nil && !p.hostile() && detail.Pool != "" {
			h.failOrCount("%s names the subnet, and got %s of pool %s", p.name, addr, detail.Pool)
		}
		return
	}
	h.count("address from an automatic pool")
	h.subnets.answeredAt[simUse{s, detail.Pool, addr}] = h.api.Version()
	ofSet, _ := h.setOf(p.name)
	isOwn := owner.Kind == "Deployment" && p.deployment != nil || owner.Kind == "StatefulSet" && ofSet != nil && ofSet.name == owner.Name
	isRun := owner.Kind == "CronJob" && p.name == owner.Name+"-run"
	if owner.Namespace != p.namespace || !isOwn && !isRun && !p.hostile() {
		h.fail("%s/%s got %s from the pool of %s", p.namespace, p.name, addr, owner)
	}
}

// ownerOfEarlierPool returns the application of an automatic pool, which need not exist any more.
func (h *sim) ownerOfEarlierPool(name string) (application.ID, bool) {
	for _, c := range h.api.Since("spiderippools", 0) {
		if pool, ok := c.Is.(*v2beta1.SpiderIPPool); ok && pool.Name == name && application.IsAutomatic(pool) {
			return ownerOf(pool), true
		}
	}
	return application.ID{}, false
}

// checkAutomaticPools judges each write of an automatic pool since the last call.
func (h *sim) checkAutomaticPools() {
	if !h.plays.subnets {
		return
	}
	subnet := &h.subnet().Spec
	for _, c := range h.api.Since("spiderippools", max(h.subnets.judged, h.founded)) {
		was, is := asLiveAutomaticPool(c.Was), asLiveAutomaticPool(c.Is)
		h.subnets.judged = c.Version
		h.checkNothingInUseIsDropped(was, is)
		if is == nil || was != nil && was.Generation == is.Generation {
			continue
		}
		if ownerOf(is).Namespace == simTenant && subnet.NamespaceAffinity != nil {
			h.fail("the subnet is closed to the tenant, which has got pool %s", is.Name)
		}
		has := addressesOfPool(is)
		if whole, _ := subnet.AsPool().Addresses(); len(has.Without(subnetplan.SetOf(whole).Without(addressesOfPool(h.pool("written"))))) > 0 {
			h.fail("pool %s has %v, which are not all free addresses of the subnet", is.Name, is.Spec.IPs)
		}
		if slices.ContainsFunc(h.automaticPools(), func(o *v2beta1.SpiderIPPool) bool {
			return o.Name != is.Name && len(has.Within(addressesOfPool(o))) > 0
		}) {
			h.count("automatic pools overlapping")
		}
	}
}

func addressesOfPool(pool *v2beta1.SpiderIPPool) subnetplan.Set {
	if pool == nil {
		return nil
	}
	addrs, _ := pool.Spec.Addresses()
	return subnetplan.SetOf(addrs)
}

// asLiveAutomaticPool returns an automatic pool that is not being deleted, and nil for all else.
func asLiveAutomaticPool(o memapi.Object) *v2beta1.SpiderIPPool {
	if pool, ok := o.(*v2beta1.SpiderIPPool); ok && application.IsAutomatic(pool) && pool.DeletionTimestamp == nil {
		return pool
	}
	return nil
}

// notePlannedWrite records when the plan began from which a controller changes an automatic pool.
func (h *sim) notePlannedWrite(q *simRequest, was memapi.Object) {
	if asLiveAutomaticPool(was) == nil || q.Method == http.MethodPatch || q.Subresource != "" {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.subnets.plannedAt[was] = min(q.readSubnetAt, cmp.Or(h.subnets.plannedAt[was], q.readSubnetAt))
}

// checkNothingInUseIsDropped fails if a write takes an address from a pool that a sandbox has from it.
func (h *sim) checkNothingInUseIsDropped(was, is *v2beta1.SpiderIPPool) {
	dropped := addressesOfPool(was).Without(addressesOfPool(is)).IPSet()
	if len(dropped.Ranges()) == 0 {
		return
	}
	h.count(map[bool]string{true: "automatic pool deleted", false: "automatic pool shrunk"}[is == nil])
	for _, p := range h.running() {
		for _, addr := range p.addresses() {
			at, ok := h.subnets.answeredAt[simUse{p.sandbox, was.Name, addr}]
			if ok && dropped.Contains(addr) && !h.allows(assignedWhileDropped, at >= h.subnets.plannedAt[was]) &&
				!h.allows(droppedWithoutItsLease, h.wasUnleasedSince(addr, at)) {
				h.failOrCount("pool %s has dropped %s, which %s uses", was.Name, addr, p.name)
			}
		}
	}
}

// isInPoolOfOtherApplication reports whether a pod has an address from an automatic pool that is deleted, and another
// application's pool has got that address. That pool must count it as held.
func (h *sim) isInPoolOfOtherApplication(p *simPod, addr netip.Addr) bool {
	for use := range h.subnets.answeredAt {
		if use.sandbox == p.sandbox && use.addr == addr && h.pool(use.pool) == nil {
			owner, _ := h.ownerOfEarlierPool(use.pool)
			return slices.ContainsFunc(h.automaticPools(), func(pool *v2beta1.SpiderIPPool) bool {
				return pool.Spec.Has(addr) && ownerOf(pool) != owner && *cmp.Or(pool.Status.HeldIPCount, new(int64)) > 0
			})
		}
	}
	return false
}

// wasUnleasedSince reports whether an address has been without lease and pin after a version.
func (h *sim) wasUnleasedSince(addr netip.Addr, version uint64) bool {
	return slices.ContainsFunc(h.api.Since("ipblocks", version), func(c memapi.Change) bool {
		b, exists := c.Is.(*v1alpha1.IPBlock)
		return c.Key == lease.Name(lease.BlockOf(addr)) && (!exists || !subnetplan.TakenIn(ipblock.DecodeForCache(b)).IPSet().Contains(addr))
	})
}

// takenAddresses returns the addresses that are leased or pinned.
func (h *sim) takenAddresses() (taken subnetplan.Set) {
	for _, b := range memapi.All[*v1alpha1.IPBlock](h.api, "ipblocks") {
		taken = subnetplan.Union(taken, subnetplan.TakenIn(ipblock.DecodeForCache(b)))
	}
	return taken
}

// checkSubnetIsSettled fails if an unused address is in two pools, if the tenant has more pools or unused addresses than
// its limit allows or a pin in another namespace's pool, or if a Job has no pool.
func (h *sim) checkSubnetIsSettled() {
	if !h.plays.subnets {
		return
	}
	var seen, ofTenant subnetplan.Set
	taken, poolsOf := h.takenAddresses(), map[string]int64{}
	for _, pool := range h.automaticPools() {
		has, owner := addressesOfPool(pool), ownerOf(pool)
		if twice := has.Within(seen).Without(taken); len(twice) > 0 {
			h.failOrCount("%v are in pool %s and in another one", twice, pool.Name)
		}
		poolsOf[owner.Namespace]++
		poolsOf[owner.Kind]++
		if seen = subnetplan.Union(seen, has); owner.Namespace == simTenant {
			ofTenant = subnetplan.Union(ofTenant, has)
		}
	}
	for _, addr := range addressesOfSet(seen.Without(ofTenant)) {
		if pin := h.pinAt(addr); pin.Identity.Namespace == simTenant {
			h.fail("%s of another namespace's automatic pool is pinned to %s", addr, pin.Identity)
		}
	}
	hasTooMany := ofTenant.Count() > h.namespaceLimit() && len(ofTenant.Without(taken)) > 0
	if hasTooMany || poolsOf[simTenant] > h.namespaceLimit() {
		h.fail("the tenant has %v in %d pools, beyond its limit", ofTenant, poolsOf[simTenant])
	}
	for _, job := range memapi.All[*batchv1.Job](h.api, "jobs") {
		if poolsOf["Job"] == 0 && h.subnetHasRoomFor(job.Namespace) {
			h.fail("Job %s has no pool", job.Name)
		}
	}
}

// mayWaitForSubnet reports whether a pod that names the subnet has a reason to wait. It has one if no workload asks for
// its pool, if its application's own pods have all the addresses that it has asked for, or if the subnet has no room.
func (h *sim) mayWaitForSubnet(p *simPod) bool {
	pod := h.objectOf(p)
	id, hasOwner := application.OfPod(pod)
	asked, size := h.requestOfWorkload(p)
	if !hasOwner || asked != pod.Annotations[application.SubnetAnnotation] {
		return true
	}
	request, _ := application.ParseRequest(pod.Annotations)
	var own []netip.Addr
	for _, pool := range h.automaticPools() {
		if application.KeyOfPool(pool) == (application.PoolKey{Application: id, Use: request.Uses[0]}) {
			own = append(own, addressesOfSet(addressesOfPool(pool))...)
		}
	}
	used := h.used(p)
	ofOthers := slices.DeleteFunc(slices.Clone(own), func(addr netip.Addr) bool {
		return h.isOfApplication(addr, p) || request.Size.Fixed && h.isHeldDown(addr)
	})
	if slices.ContainsFunc(own, func(addr netip.Addr) bool { return !used[addr] }) {
		return false
	}
	return len(own)-len(ofOthers) >= size || !h.subnetHasRoomFor(p.namespace) ||
		h.allows(keptByFinishedPod, slices.ContainsFunc(own, func(addr netip.Addr) bool { return h.isKeptByFinishedSibling(addr, p) }))
}

// isKeptByFinishedSibling reports whether a finished pod of the same Deployment as p still has an address.
func (h *sim) isKeptByFinishedSibling(addr netip.Addr, p *simPod) bool {
	return slices.ContainsFunc(h.names(), func(name string) bool {
		o := h.pods[name]
		return o.finished && o.deployment == p.deployment && h.isAssigned(addr, o.uid)
	})
}

// isHeldDown reports whether a Node that is gone may still lease an address. A pool of a fixed size does not make up for it.
func (h *sim) isHeldDown(addr netip.Addr) bool {
	b := h.blocksByPrefix()[lease.BlockOf(addr)]
	lessee, leased := b.LesseeOf(addr)
	return leased && h.mayStayLeased(lessee, addr)
}

// checkRestoredInSubnet fails if a pod has not got an earlier address that its automatic pool keeps for it.
func (h *sim) checkRestoredInSubnet(p *simPod, earlier netip.Addr) {
	for _, pool := range h.automaticPools() {
		if pod := h.objectOf(p); pod != nil && application.ServesPod(pool, pod) && pool.Spec.Has(earlier) && h.awaited[earlier] != "" {
			h.failOrCount("%s has not got its earlier address %s of pool %s", p.name, earlier, pool.Name)
		}
	}
}

// requestedAddresses returns the namespace of the endpoint or restored pod that requests an address of the subnet.
func (h *sim) requestedAddresses() map[netip.Addr]string {
	all := map[netip.Addr]string{}
	for _, pod := range memapi.All[*corev1.Pod](h.api, "pods") {
		for _, a := range cluster.ReportedAddresses(pod) {
			if identity.IsRestored(pod) && !cluster.HadSandbox(pod) && pod.Annotations[application.SubnetAnnotation] != "" {
				all[a.Addr] = pod.Namespace
			}
		}
	}
	for _, e := range h.storedEndpoints() {
		for _, a := range e.Addresses {
			if cluster.AwaitsFirstPod(&e) && !slices.Contains(e.Refused, a.Addr) {
				all[a.Addr] = e.Namespace
			}
		}
	}
	return all
}

// subnetHasRoomFor reports whether the subnet has an address that a pool of the namespace may get. The surplus of
// other pools counts, and an address that is requested for another application does not.
func (h *sim) subnetHasRoomFor(namespace string) bool {
	whole, _ := h.subnet().Spec.AsPool().Addresses()
	room, left := subnetplan.SetOf(whole).Without(addressesOfPool(h.pool("written"))).Without(h.takenAddresses()), h.namespaceLimit()
	requested, inNoPool := h.requestedAddresses(), room
	for _, pool := range h.automaticPools() {
		if inNoPool = inNoPool.Without(addressesOfPool(pool)); pool.Annotations[application.SurplusAnnotation] == "" {
			room = room.Without(addressesOfPool(pool))
		}
		if ownerOf(pool).Namespace == namespace {
			left -= max(addressesOfPool(pool).Count(), 1)
		}
	}
	for _, addr := range addressesOfSet(inNoPool) {
		if requested[addr] == namespace {
			left--
		}
	}
	return left > 0 && slices.ContainsFunc(addressesOfSet(room), func(addr netip.Addr) bool {
		return requested[addr] == "" && !h.isNamedByTenant(addr) && !h.isFromBefore(addr)
	})
}

// checkNodeLoss replaces the machine of a Deployment's pod in a cluster without faults. The next pods have to start.
func (h *sim) checkNodeLoss() {
	if p := h.some(func(p *simPod) bool { return p.deployment != nil && !p.hostile() && p.sandbox.whole(p) }); p != nil {
		h.replace(p.node)
		p.node.off = false
		h.round()
		h.serve()
	}
}

// requestOfWorkload returns the annotation by which a pod's workload names the subnet now, and the number of addresses
// to which it has limited its pool.
func (h *sim) requestOfWorkload(p *simPod) (annotation string, size int) {
	var asks map[string]string
	if d := memapi.Get[*appsv1.Deployment](h.api, "deployments", p.namespace+"/api"); p.deployment != nil && d != nil {
		asks, size = d.Spec.Template.Annotations, int(*d.Spec.Replicas)
	} else if s := memapi.Get[*appsv1.StatefulSet](h.api, "statefulsets", p.namespace+"/web"); p.set != nil && s != nil {
		asks = s.Spec.Template.Annotations
	}
	return asks[application.SubnetAnnotation], map[string]int{"": math.MaxInt, "+0": size, "3": 3}[asks[application.SizeAnnotation]]
}

// isOfApplication reports whether a pod of the same Deployment as p has an address, or its StatefulSet keeps it.
func (h *sim) isOfApplication(addr netip.Addr, p *simPod) bool {
	if p.set != nil {
		s, _ := h.setOf(h.pinAt(addr).Identity.Pod)
		return s == p.set
	}
	return slices.ContainsFunc(h.running(), func(o *simPod) bool { return o.deployment == p.deployment && o.uses(addr) })
}

func addressesOfSet(ranges []netipx.IPRange) (all []netip.Addr) {
	for _, r := range ranges {
		for addr := r.From(); r.Contains(addr); addr = addr.Next() {
			all = append(all, addr)
		}
	}
	return all
}

// checkPoolsAreReclaimed fails if a pool is left that was to go with its application.
func (h *sim) checkPoolsAreReclaimed() {
	for _, pool := range h.automaticPools() {
		if ownerOf(pool).Kind == "Deployment" && pool.Labels[application.LabelReclaim] == "true" {
			h.fail("pool %s has outlived its application", pool.Name)
		}
	}
}
