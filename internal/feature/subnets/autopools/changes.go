package autopools

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// demandDelay is how long changes are collected that pods may be waiting for, such as a new workload.
	demandDelay = 20 * time.Millisecond
	// usageDelay is how long changes in the use of addresses are collected. They happen with every pod, and
	// mostly let a pool shrink.
	usageDelay = time.Second
)

// enqueueDemand queues subnets for a change that pods may be waiting for.
func (r *reconciler) enqueueDemand(subnets ...string) {
	for _, name := range subnets {
		r.lastDemand.Store(name, time.Now())
		r.queue.AddAfter(name, demandDelay)
	}
}

// enqueueUsage queues subnets for a change in the use of their addresses.
func (r *reconciler) enqueueUsage(subnets ...string) {
	for _, name := range subnets {
		r.queue.AddAfter(name, usageDelay)
	}
}

// subnetsOverlapping returns the subnets in use that overlap a network.
func (r *reconciler) subnetsOverlapping(network netip.Prefix) (names []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, networks := range r.networks {
		if slices.ContainsFunc(networks, network.Overlaps) {
			names = append(names, name)
		}
	}
	return names
}

func (r *reconciler) enqueueAll() { r.enqueueUsage(r.knownSubnets()...) }

// addEventHandlers queues every subnet, and from then on the subnets that a change concerns.
func (r *reconciler) addEventHandlers() error {
	c := r.Caches
	blockChanged := func(b *ipblock.Object) { r.enqueueUsage(r.subnetsOverlapping(b.Prefix())...) }
	return errors.Join(
		c.Subnets.On(func(_, is *v2beta1.SpiderSubnet) { r.subnetChanged(is.Name) }, r.subnetDeleted),
		c.Pools.On(r.poolUpdated, r.poolChanged),
		c.Blocks.OnChange(func(_, is *ipblock.Object) { blockChanged(is) }, blockChanged),
		c.Endpoints.OnChange(func(was, is *holder.Endpoint) { r.endpointChanged(was); r.endpointChanged(is) }, r.endpointChanged),
		c.ReservedIPs.OnChange(func(_, _ *v2beta1.SpiderReservedIP) { r.enqueueAll() }, func(*v2beta1.SpiderReservedIP) { r.enqueueAll() }),
		c.Nodes.OnChange(r.nodeChanged, func(*corev1.Node) { r.enqueueAll() }),
	)
}

// subnetChanged queues a subnet, and lets the duty check whether workloads have to be watched.
func (r *reconciler) subnetChanged(name string) {
	r.enqueueDemand(name)
	clock.Wake(r.wake)
}

func (r *reconciler) subnetDeleted(was *v2beta1.SpiderSubnet) {
	r.mu.Lock()
	r.deletedAt[was.Name] = time.Now()
	r.mu.Unlock()
	r.subnetChanged(was.Name)
}

// poolUpdated ignores an update of a pool's status, except for the end of its first survey. It does not ignore a
// resync, which repeats lasting events.
func (r *reconciler) poolUpdated(was, is *v2beta1.SpiderIPPool) {
	isWrite := was != nil && was.ResourceVersion != is.ResourceVersion
	if !isWrite || was.UID != is.UID || was.Generation != is.Generation || !maps.Equal(was.Labels, is.Labels) || !maps.Equal(was.Annotations, is.Annotations) || isSurveyed(was) != isSurveyed(is) {
		r.poolChanged(is)
	}
}

func isSurveyed(pool *v2beta1.SpiderIPPool) bool {
	return meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionSurveyed)
}

func (r *reconciler) poolChanged(pool *v2beta1.SpiderIPPool) {
	if application.IsAutomatic(pool) {
		r.subnetChanged(pool.Labels[application.LabelSubnet])
	} else if network, err := pool.Spec.Prefix(); err == nil {
		r.enqueueDemand(r.subnetsOverlapping(network)...)
	}
}

func (r *reconciler) endpointChanged(e *holder.Endpoint) {
	if e == nil {
		return
	}
	enqueue := r.enqueueUsage
	if cluster.AwaitsFirstPod(&e.Record) {
		enqueue = r.enqueueDemand
	}
	for _, a := range e.Record.Addresses {
		enqueue(r.subnetsOverlapping(lease.BlockOf(a.Addr))...)
	}
}

func (r *reconciler) nodeChanged(was, is *corev1.Node) {
	if was == nil || was.UID != is.UID || cluster.IsKubeletReporting(was) != cluster.IsKubeletReporting(is) {
		r.enqueueAll()
	}
}

func (r *reconciler) addWorkloadHandlers(w *workloads) error {
	changed := func(was, is *subnetdemand.Workload) {
		r.reportAnnotationError(is, is.Err)
		if was == nil || !was.NeedsSamePools(is) {
			r.enqueueDemand(slices.Concat(subnetsOf(was), subnetsOf(is), r.subnetsWithPoolsOf(is))...)
			for _, member := range w.membersOf(is.ID()) {
				r.enqueueDemand(subnetsOf(member)...)
			}
		}
	}
	deleted := func(was *subnetdemand.Workload) {
		if len(r.subnetsWithPoolsOf(was))+len(was.Request.Uses) > 0 {
			w.rememberDeleted(was)
		}
		r.reportAnnotationError(was, nil)
		r.enqueueDemand(slices.Concat(subnetsOf(was), r.subnetsWithPoolsOf(was))...)
	}
	errs := []error{w.namespaces.On(r.namespaceChanged, nil), w.restored.On(
		func(was, is *subnetplan.RestoredPod) { r.enqueueDemand(append(was.Subnets(), is.Subnets()...)...) },
		func(was *subnetplan.RestoredPod) { r.enqueueUsage(was.Subnets()...) },
	)}
	for _, informer := range w.byKind {
		errs = append(errs, informer.On(changed, deleted))
	}
	return errors.Join(errs...)
}

// subnetsWithPoolsOf returns the subnets in which a workload or its parent has a pool, whether or not it still names them.
func (r *reconciler) subnetsWithPoolsOf(w *subnetdemand.Workload) (names []string) {
	for _, pool := range append(r.Caches.Pools.By(application.PoolIndex, w.ID().IndexKey()), r.Caches.Pools.By(application.PoolIndex, w.Parent.IndexKey())...) {
		names = append(names, pool.Labels[application.LabelSubnet])
	}
	return names
}

// namespaceChanged queues the subnets that select namespaces by labels, if a namespace's labels are new.
func (r *reconciler) namespaceChanged(was, is *corev1.Namespace) {
	if was != nil && maps.Equal(was.Labels, is.Labels) {
		return
	}
	for _, subnet := range r.Caches.Subnets.All() {
		if subnet.Spec.NamespaceAffinity != nil {
			r.enqueueDemand(subnet.Name)
		}
	}
}
