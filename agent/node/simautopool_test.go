package node

import (
	"context"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/application"
	"github.com/holdfast-ipam/holdfast/internal/controller/autopools"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/subnetplan"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Both controllers write automatic pools, each from caches that lag behind by different amounts. This file also has
// what must hold for these pools.

// simSubnets is the state of a run that plays subnets.
type simSubnets struct {
	deployments []*simDeployment
	// syncs lists all attempts of controllers to write pools.
	syncs []*simSync
	// answeredAt has the API server's version when a sandbox got an address from an automatic pool.
	answeredAt map[simUse]uint64
	// pools has the automatic pools as of the version judged.
	pools  map[string]*v2beta1.SpiderIPPool
	judged uint64
}

// simUse is an address that a sandbox has from a pool.
type simUse struct {
	sandbox *simSandbox
	pool    string
	addr    netip.Addr
}

// simSync has the API server's versions at the beginning and the end of one attempt. A request of a failed attempt
// may arrive at any later time.
type simSync struct {
	begun, ended uint64
	failed       bool
}

// cached returns the objects that a controller's cache of a resource has, after it has heard of some more changes.
func cached[T any](h *sim, e *simElected, resource string) (all []T) {
	now := h.api.now()
	if heard := max(e.heard[resource], h.founded, h.api.restored); !h.calm && heard < now && h.random.IntN(3) == 0 {
		now = heard + h.random.Uint64N(now-heard)
	}
	e.heard[resource] = now
	h.api.mu.Lock()
	defer h.api.mu.Unlock()
	objects := h.api.then(resource, now)
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		all = append(all, objects[key].(T))
	}
	return all
}

// subnetState returns what a controller's caches say about the subnet.
func (h *sim) subnetState(e *simElected) subnetplan.State {
	s := subnetplan.State{
		Name: simSubnet, Subnet: cached[*v2beta1.SpiderSubnet](h, e, "spidersubnets")[0], Pools: cached[*v2beta1.SpiderIPPool](h, e, "spiderippools"),
		NamespaceLabels: func(name string) (map[string]string, bool) { return map[string]string{"team": name}, true },
		SpareAddresses:  h.config.Subnets.SpareAddresses, Now: time.Now(),
	}
	workloads := map[application.ID]*application.Workload{}
	for _, kind := range h.config.Subnets.Kinds()[:2] {
		for _, object := range cached[simObject](h, e, kind.Resource) {
			fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(object)
			if err != nil {
				h.t.Fatal(err)
			}
			w := kind.Decode(&unstructured.Unstructured{Object: fields})
			s.Workloads, workloads[w.ID()] = append(s.Workloads, w), w
		}
	}
	s.FindWorkload = func(id application.ID) (*application.Workload, bool) { return workloads[id], true }
	records := subnetplan.Records{Nodes: cached[*corev1.Node](h, e, "nodes")}
	for _, b := range cached[*v1alpha1.IPBlock](h, e, "ipblocks") {
		records.Blocks = append(records.Blocks, ipblock.DecodeForCache(b))
	}
	for _, endpoint := range cached[*v2beta1.SpiderEndpoint](h, e, "spiderendpoints") {
		records.Endpoints = append(records.Endpoints, holder.NewEndpoint(endpoint))
	}
	s.Usage = records.Usage()
	return s
}

// syncSubnet is a controller that writes the automatic pools.
func (h *sim) syncSubnet(e *simElected) {
	if !h.plays.subnets || e.process.paused || e.busy["subnet"] || h.isRecovering() {
		return
	}
	if e.syncer == nil {
		e.syncer, e.heard = &autopools.Syncer{Cluster: e.cluster, Surveyor: e.surveyor, Settings: h.config.Subnets, ConcurrentWrites: 1}, map[string]uint64{}
	}
	if slices.ContainsFunc(h.elected, func(other *simElected) bool { return other.busy["subnet"] }) {
		h.count("subnet synced by two controllers at once")
	}
	e.busy["subnet"] = true
	state, attempt := h.subnetState(e), &simSync{begun: h.api.now(), failed: true}
	h.subnets.syncs = append(h.subnets.syncs, attempt)
	h.begin(e.process, "sync of the subnet", func(ctx context.Context) error {
		_, err := e.syncer.Sync(ctx, state)
		return err
	}, func(err error) { e.busy["subnet"], attempt.ended, attempt.failed = false, h.api.now(), err != nil })
}

// settleSubnet lets the Deployments' controller and Holdfast's do what is due.
func (h *sim) settleSubnet(e *simElected) {
	if !h.plays.subnets {
		return
	}
	for range 3 {
		for _, d := range h.subnets.deployments {
			h.controlDeployment(d)
		}
		h.syncSubnet(e)
		h.drain()
	}
}

// checkApplication fails if a pod has got a new address from a pool that is not meant for it.
func (h *sim) checkApplication(p *simPod, s *simSandbox, addr netip.Addr) {
	i := slices.IndexFunc(p.node.disk.Entries(), func(e lease.Entry) bool { return e.Addr == addr })
	if !h.plays.subnets || i < 0 {
		return
	}
	detail, _ := cluster.DecodeAddressConfig(p.node.disk.Entries()[i].Detail)
	owner, isAutomatic := h.ownerOfEarlierPool(detail.Pool)
	if !isAutomatic {
		if p.deployment != nil && !p.hostile() && detail.Pool != "" {
			h.fail("%s names the subnet, and got %s of pool %s", p.name, addr, detail.Pool)
		}
		return
	}
	h.count("address from an automatic pool")
	h.subnets.answeredAt[simUse{s, detail.Pool, addr}] = h.api.now()
	ofSet, _ := h.setOf(p.name)
	isOwn := owner.Kind == "Deployment" && p.deployment != nil || owner.Kind == "StatefulSet" && ofSet != nil && ofSet.name == owner.Name
	if owner.Namespace != p.namespace || !isOwn && !p.hostile() {
		h.fail("%s/%s got %s from the pool of %s", p.namespace, p.name, addr, owner)
	}
}

// ownerOfEarlierPool returns the application of an automatic pool, which need not exist any more.
func (h *sim) ownerOfEarlierPool(name string) (application.ID, bool) {
	for _, c := range h.api.since("spiderippools", 0) {
		if pool, ok := c.is.(*v2beta1.SpiderIPPool); ok && pool.Name == name && application.IsAutomatic(pool) {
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
	subnet := &simGet[*v2beta1.SpiderSubnet](h.api, "spidersubnets", simSubnet).Spec
	for _, c := range h.api.since("spiderippools", h.subnets.judged) {
		was := h.subnets.pools[c.key]
		is, _ := c.is.(*v2beta1.SpiderIPPool)
		if h.subnets.judged = c.version; is != nil && !application.IsAutomatic(is) {
			continue
		}
		h.subnets.pools[c.key] = is
		h.checkNothingInUseIsDropped(was, is, c.version)
		if is == nil {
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

// checkNothingInUseIsDropped fails if a write takes an address from a pool that a sandbox had from it before the
// writer began. Nothing is promised after a restore of etcd or the deletion of a block, which lose leases.
func (h *sim) checkNothingInUseIsDropped(was, is *v2beta1.SpiderIPPool, version uint64) {
	dropped := addressesOfPool(was).Without(addressesOfPool(is)).IPSet()
	if len(dropped.Ranges()) == 0 || h.setBacks+h.faults["block deleted by hand"] > 0 {
		return
	}
	h.count(map[bool]string{true: "automatic pool deleted", false: "automatic pool shrunk"}[is == nil])
	read, _ := strconv.ParseUint(was.ResourceVersion, 10, 64)
	begun := uint64(math.MaxUint64)
	for _, s := range h.subnets.syncs {
		if s.begun < version && (s.ended == 0 || s.ended >= version || s.failed && s.ended >= read) {
			begun = min(begun, s.begun)
		}
	}
	for _, p := range h.running() {
		for _, addr := range slices.Concat(slices.Collect(maps.Values(p.sandbox.addrs))...) {
			if at, ok := h.subnets.answeredAt[simUse{p.sandbox, was.Name, addr}]; ok && at < begun && dropped.Contains(addr) {
				h.fail("pool %s has dropped %s, which %s uses", was.Name, addr, p.name)
			}
		}
	}
}

// checkSubnetIsSettled fails unless the controller has nothing left to write, no unused address is in two pools, and
// the tenant has no unused address beyond its limit.
func (h *sim) checkSubnetIsSettled() {
	if !h.plays.subnets {
		return
	}
	e := h.elected[len(h.elected)-1]
	for range 4 {
		h.syncSubnet(e)
		h.drain()
		for range h.automaticPools() {
			h.survey(e)
			h.drain()
		}
	}
	state := h.subnetState(e)
	var seen, ofTenant subnetplan.Set
	for _, pool := range h.automaticPools() {
		has := addressesOfPool(pool)
		if twice := has.Within(seen).Without(state.Usage.Taken); len(twice) > 0 {
			h.fail("%v are in pool %s and in another one", twice, pool.Name)
		}
		if seen = subnetplan.Union(seen, has); ownerOf(pool).Namespace == simTenant {
			ofTenant = subnetplan.Union(ofTenant, has)
		}
	}
	if plan := subnetplan.Make(&state); len(plan.Changes) > 0 {
		h.fail("the pools do not settle: the next change adds %v and removes %v", plan.Changes[0].Added, plan.Changes[0].Removed)
	}
	if ofTenant.Count() > simNamespaceLimit && len(ofTenant.Without(state.Usage.Taken)) > 0 {
		h.fail("the tenant has %v, beyond its limit", ofTenant)
	}
}

// mayWaitForSubnet reports whether a pod that names the subnet has a reason to wait: its application has no pool
// with a free address, and is told why or has asked for no more.
func (h *sim) mayWaitForSubnet(p *simPod) bool {
	pod := simGet[*corev1.Pod](h.api, "pods", p.key())
	id, hasOwner := application.OfPod(pod)
	request, _ := application.ParseRequest(pod.Annotations)
	state := h.subnetState(h.elected[len(h.elected)-1])
	w, _ := state.FindWorkload(id)
	if !hasOwner || w == nil || !slices.Equal(w.Request.Uses, request.Uses) {
		return true // No workload asks for the pod's pool.
	}
	var has subnetplan.Set
	for _, pool := range h.automaticPools() {
		if application.KeyOfPool(pool) == (application.PoolKey{Application: id, Use: request.Uses[0]}) {
			has = subnetplan.Union(has, addressesOfPool(pool))
		}
	}
	if len(has.Without(state.Usage.Taken)) > 0 {
		return len(p.interfaces) > 1 // The pool of another interface may be full.
	}
	isTold := slices.ContainsFunc(subnetplan.Make(&state).Problems, func(problem subnetplan.Problem) bool { return problem.Workload == w })
	return isTold || has.Count() >= w.WantedAddresses(state.SpareAddresses)
}

// checkPoolsAreReclaimed fails if a pool is left that was to go with its application.
func (h *sim) checkPoolsAreReclaimed() {
	for _, pool := range h.automaticPools() {
		if ownerOf(pool).Kind == "Deployment" && pool.Labels[application.LabelReclaim] == "true" {
			h.fail("pool %s has outlived its application", pool.Name)
		}
	}
}
