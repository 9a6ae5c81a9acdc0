package reader

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/manifest"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/naming"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// RecordsOfAddress returns the records of one address. If the operator may not read IPBlocks, it searches the
// given namespace for a pod with that address instead.
func (r *Reader) RecordsOfAddress(ctx context.Context, addr netip.Addr, namespace string) (*AddressRecords, error) {
	l := newAddressRecordsLoader(r, addr)
	l.namespace = namespace
	err := runParallel(
		func() error { return l.loadPoolsAround(ctx, setOf(l.found.Addresses), l.found.Addresses) },
		func() error { return l.loadBlocksOf(ctx, l.found.Addresses) },
	)
	if err != nil {
		return nil, err
	}
	if l.found.Blocks == nil {
		return &l.found, l.loadOwnersIn(ctx, namespace)
	}
	return &l.found, l.loadAddressOwners(ctx, Everything)
}

// RecordsOfPod returns the records of a pod's addresses. The pod may be gone, if addresses are still kept for its
// name. An empty namespace means all namespaces.
func (r *Reader) RecordsOfPod(ctx context.Context, namespace, name string) (*AddressRecords, error) {
	l := newAddressRecordsLoader(r)
	pods, err := r.pods(ctx, namespace, named(name), "")
	if err != nil {
		return nil, r.explainAPIError("pods named "+name, err)
	}
	err = runParallel(
		func() error { return l.loadEndpoints(ctx, namespace, named(name)) },
		func() error { return l.loadVirtualMachineEndpoints(ctx, pods) },
	)
	if err != nil {
		return nil, err
	}
	what := "pod " + name
	if namespace != "" {
		what += " in namespace " + namespace
	}
	if len(pods)+len(l.found.EffectiveEndpoints()) == 0 {
		return nil, &NotFoundError{what}
	}
	if err := l.loadAddressesOf(ctx, pods); err != nil || len(l.found.Addresses) > 0 {
		return &l.found, err
	}
	if len(pods) == 0 {
		return nil, fmt.Errorf("there is no %s, and its name keeps no address", what)
	}
	pod := pods[0]
	if pod.Spec.HostNetwork {
		return nil, fmt.Errorf("pod %s/%s uses the addresses of its node (hostNetwork)", pod.Namespace, pod.Name)
	}
	return nil, fmt.Errorf("pod %[1]s/%[2]s has no address of a SpiderIPPool: kubectl holdfast why %[2]s -n %[1]s says what it would get", pod.Namespace, pod.Name)
}

// RecordsOfWorkload returns the records of the addresses that the pods of a workload have, or that are kept for them.
// A StatefulSet may be gone.
func (r *Reader) RecordsOfWorkload(ctx context.Context, kind manifest.Kind, namespace, name string) (*AddressRecords, error) {
	l := newAddressRecordsLoader(r)
	stored, errWorkload := r.ReadWorkload(ctx, kind, cmp.Or(namespace, metav1.NamespaceDefault), name)
	selector := ""
	if errWorkload == nil && namespace != metav1.NamespaceAll {
		selector = stored.Objects[0].Workload().PodLabels
	}
	pods, err := r.pods(ctx, namespace, "", selector)
	if err != nil {
		return nil, r.explainAPIError("pods", err)
	}
	pods = slices.DeleteFunc(pods, func(pod *corev1.Pod) bool {
		owner := metav1.GetControllerOfNoCopy(pod)
		isOwner := owner != nil && owner.Kind == kind.Kind && owner.Name == name
		topKind, topName := identity.TopOwner(pod)
		isTopOwner := topKind == kind.Kind && topName == name
		return !isOwner && !isTopOwner
	})
	isMember, endpoints := map[string]bool{}, wanted{}
	for _, pod := range pods {
		isMember[pod.Namespace+"/"+pod.Name] = true
		endpoints.add(pod.Namespace, named(pod.Name))
	}
	if kind.Kind == "StatefulSet" { // It may retain the addresses of any ordinal.
		endpoints = wanted{namespace: sets.New("")}
	}
	if err := r.readWanted(ctx, endpointsResource(), endpoints, l.loadEndpoints); err != nil {
		return nil, err
	}
	maps.DeleteFunc(l.found.Endpoints, func(key string, e view.Endpoint) bool {
		set, _, _ := identity.SplitStatefulSetPodName(e.Name)
		isKept := kind.Kind == "StatefulSet" && set == name && e.Record.Sticky && !identity.IsMachineEndpoint(&e.Record)
		return !isKept && !isMember[key]
	})
	switch err = errWorkload; {
	case err == nil:
		err = l.loadNamedAddresses(ctx, stored)
	case len(pods)+len(l.found.EffectiveEndpoints()) > 0:
		err = nil // Its pods and their addresses may outlive a workload.
	}
	if err != nil {
		return nil, err
	}
	return &l.found, l.loadAddressesOf(ctx, pods)
}

// loadNamedAddresses adds the addresses that are kept for a workload because it names them.
func (l *addressRecordsLoader) loadNamedAddresses(ctx context.Context, stored *manifest.Files) error {
	for _, w := range stored.Workloads() {
		listed := selection.DecodePod(w.Pods[0], identity.AddressKeepingRules{}).Listed(w.Kind).Addrs
		if len(listed) == 0 {
			continue
		}
		if err := l.loadBlocksOf(ctx, listed); err != nil {
			return err
		}
		for _, addr := range listed {
			if by, _ := l.found.BlockOf(addr).NamedBy(addr); by == naming.Workload(w.Kind, w.Namespace, w.Name) {
				l.found.Addresses = append(l.found.Addresses, addr)
			}
		}
	}
	return nil
}

// loadAddressesOf reads the records of the addresses of some pods, and of the SpiderEndpoints that are loaded.
func (l *addressRecordsLoader) loadAddressesOf(ctx context.Context, pods []*corev1.Pod) error {
	var nodes []string
	for _, pod := range pods {
		if pod.Spec.NodeName != "" && !pod.Spec.HostNetwork {
			nodes = append(nodes, pod.Spec.NodeName)
		}
	}
	l.loadJournals(ctx, nodes)
	if err := l.collectPodAddresses(ctx, pods); err != nil || len(l.found.Addresses) == 0 {
		return err
	}
	l.found.AddPods(pods)
	if err := l.loadBlocksOf(ctx, l.found.Addresses); err != nil {
		return err
	}
	defer l.found.sortByPodAndInterface()
	return l.loadAddressOwners(ctx, Everything)
}

// sortByPodAndInterface gives each address a place that does not depend on the order in which it was assigned. Addresses
// without a pod come last, because a StatefulSet starts its pods from the lowest ordinal.
func (f *AddressRecords) sortByPodAndInterface() {
	rank := func(ifname string) int { // eth0 is first, and net10 follows net9.
		if ifname == cluster.FirstInterface {
			return 0
		}
		return len(ifname)
	}
	described := f.DescribeAddresses(f.Addresses...)
	slices.SortFunc(described, func(x, y inventory.AddressDescription) int {
		if x.Pod == "" || y.Pod == "" {
			return cmp.Or(len(y.Pod)-len(x.Pod), x.Address.Compare(y.Address))
		}
		return cmp.Or(cmp.Compare(x.Namespace, y.Namespace), len(x.Pod)-len(y.Pod), cmp.Compare(x.Pod, y.Pod), // db-10 follows db-9.
			rank(x.Interface)-rank(y.Interface), cmp.Compare(x.Interface, y.Interface), x.Address.Compare(y.Address))
	})
	for i, a := range described {
		f.Addresses[i] = a.Address
	}
}

// loadVirtualMachineEndpoints reads the SpiderEndpoints of the virtual machines that the pods run. Such a
// SpiderEndpoint is named after the virtual machine, not after the pod.
func (l *addressRecordsLoader) loadVirtualMachineEndpoints(ctx context.Context, pods []*corev1.Pod) error {
	for _, pod := range pods {
		if machine, ok := identity.VirtualMachineNameOf(pod); ok {
			if err := l.loadEndpoints(ctx, pod.Namespace, named(machine)); err != nil {
				return err
			}
		}
	}
	return nil
}

// collectPodAddresses adds the pods' addresses to l.found.Addresses. It takes them from SpiderEndpoints, from
// the journals of the pods' nodes and from the pods' status, and reads the pools around them.
func (l *addressRecordsLoader) collectPodAddresses(ctx context.Context, pods []*corev1.Pod) error {
	added := sets.New(l.found.Addresses...)
	add := func(addr netip.Addr) {
		if !added.Has(addr) {
			l.found.Addresses = append(l.found.Addresses, addr)
			added.Insert(addr)
		}
	}
	for _, e := range l.found.EffectiveEndpoints() {
		for _, a := range e.Addresses {
			add(a.Addr)
		}
	}
	for _, pod := range pods {
		for _, e := range l.found.Journals[pod.Spec.NodeName] {
			inUse := e.State == lessee.Assigned || e.State == lessee.Placing
			if e.Owner.PodUID == identity.RuntimePodUID(pod) && inUse {
				add(e.Addr)
			}
		}
	}
	reported := addressesOf(pods, nil).reported
	if err := l.loadPoolsAround(ctx, setOf(slices.Concat(l.found.Addresses, reported)), l.found.Addresses); err != nil {
		return err
	}
	for _, addr := range reported {
		if l.found.Pools == nil || len(l.found.PoolsContaining(addr)) > 0 {
			add(addr)
		}
	}
	return nil
}

// addressesOfPods lists what some pods have, or what is kept for their names.
type addressesOfPods struct {
	// recorded are in SpiderEndpoints, which name pools for them. reported are in the pods' status, and may be of no pool.
	recorded, reported []netip.Addr
	pools              []string
}

func addressesOf(pods []*corev1.Pod, endpoints []*v2beta1.SpiderEndpoint) *addressesOfPods {
	all := &addressesOfPods{}
	for _, pod := range pods {
		for _, a := range addressesInPodStatus(pod) {
			all.reported = append(all.reported, a.Addr)
		}
	}
	for _, stored := range endpoints {
		e := holder.NewEndpoint(stored)
		for _, a := range e.Record.Addresses {
			all.recorded = append(all.recorded, a.Addr)
		}
		all.pools = append(all.pools, e.Pools()...)
	}
	return all
}

// RecordsOfNode returns the records of the addresses that a node leases.
func (r *Reader) RecordsOfNode(ctx context.Context, name string) (*AddressRecords, error) {
	l := newAddressRecordsLoader(r)
	node, err := r.kube.Nodes().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return nil, r.explainAPIError("node "+name, err)
	}
	if err := l.loadBlocks(ctx, cluster.BlockSelectorForNode(string(node.UID))); err != nil {
		return nil, err
	}
	for _, b := range l.found.Blocks {
		for offset := range b.LeasedTo(string(node.UID)).Offsets() {
			l.found.Addresses = append(l.found.Addresses, b.Addr(offset))
		}
	}
	slices.SortFunc(l.found.Addresses, netip.Addr.Compare)
	if err := l.loadPoolsAround(ctx, setOf(l.found.Addresses), l.found.Addresses); err != nil {
		return nil, err
	}
	return &l.found, l.loadAddressOwners(ctx, Everything)
}

// RecordsOfPool returns the records of a pool's leased or pinned addresses, and the pool itself.
func (r *Reader) RecordsOfPool(ctx context.Context, name string, detail Detail) (*AddressRecords, view.Pool, error) {
	l := newAddressRecordsLoader(r)
	stored, err := r.kinds.IPPools().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return nil, view.Pool{}, r.explainAPIError("pool "+name, err)
	}
	pool, err := view.NewPool(stored)
	if l.found.Origin = pool.Origin; err != nil {
		return nil, pool, fmt.Errorf("no pod gets an address of pool %s: %w", name, err)
	}
	err = runParallel(func() error { return l.loadPoolsAround(ctx, pool.Addresses, nil, name) }, func() error { return l.loadBlocksIn(ctx, pool.Addresses) })
	if err != nil {
		return nil, pool, err
	} else if l.found.Blocks == nil {
		return nil, pool, &forbiddenError{"IPBlocks, which have the addresses of pools"}
	}
	switch {
	case stored.Spec.Disable:
		l.addWarning(fmt.Errorf("pool %s is disabled (spec.disable): no pod gets an address of it", name))
	case stored.DeletionTimestamp != nil:
		l.addWarning(fmt.Errorf("pool %s is being deleted: no pod gets an address of it", name))
	}
	l.found.Addresses = l.found.TakenAddresses(pool.Addresses)
	return &l.found, pool, l.loadAddressOwners(ctx, detail)
}

// RecordsOfPools reads all pools. It returns those that choose picks, and the records of their leased or pinned addresses.
func (r *Reader) RecordsOfPools(ctx context.Context, detail Detail, choose func([]view.Pool) []view.Pool) (*AddressRecords, []view.Pool, error) {
	l := newAddressRecordsLoader(r)
	if err := l.loadPools(ctx); err != nil {
		return nil, nil, err
	}
	chosen := choose(l.found.Pools)
	return &l.found, chosen, l.loadAddressesIn(ctx, addressesOfPools(chosen), detail)
}

// RecordsOfPrefix returns the pools that reach into a prefix, and the records of the leased or pinned addresses in it. Those
// of the whole pools are read too, so that these can be counted.
func (r *Reader) RecordsOfPrefix(ctx context.Context, prefix netip.Prefix) (*AddressRecords, []view.Pool, error) {
	l := newAddressRecordsLoader(r)
	var b netipx.IPSetBuilder
	b.AddPrefix(prefix)
	asked, _ := b.IPSet() // Only an invalid prefix is an error.
	if err := l.loadPoolsAround(ctx, asked, []netip.Addr{prefix.Addr()}); err != nil {
		return nil, nil, err
	}
	within := slices.DeleteFunc(slices.Clone(l.found.Pools), func(pool view.Pool) bool { return !pool.Addresses.OverlapsPrefix(prefix) })
	err := l.loadAddressesIn(ctx, setOf(nil, asked, addressesOfPools(within)), Everything)
	l.found.Addresses = slices.DeleteFunc(l.found.Addresses, func(addr netip.Addr) bool { return !prefix.Contains(addr) })
	return &l.found, within, err
}

// loadAddressesIn reads the records of the leased or pinned addresses of a set. The caller must have loaded the pools.
func (l *addressRecordsLoader) loadAddressesIn(ctx context.Context, set *netipx.IPSet, detail Detail) error {
	if err := l.loadBlocksIn(ctx, set); err != nil {
		return err
	} else if l.found.Pools == nil || l.found.Blocks == nil {
		return &forbiddenError{"SpiderIPPools and IPBlocks, which have the addresses of pools"}
	}
	l.found.Addresses = l.found.TakenAddresses(set)
	return l.loadAddressOwners(ctx, detail)
}

func addressesOfPools(pools []view.Pool) *netipx.IPSet {
	var all []*netipx.IPSet
	for _, pool := range pools {
		all = append(all, pool.Addresses)
	}
	return setOf(nil, all...)
}

func (l *addressRecordsLoader) loadPoolsAndBlocks(ctx context.Context) error {
	return runParallel(func() error { return l.loadPools(ctx) }, func() error { return l.loadBlocks(ctx, "") })
}
