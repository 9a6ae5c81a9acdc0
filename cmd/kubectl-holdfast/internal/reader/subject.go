package reader

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Address returns the records of one address. namespace is that of the operator, where the pod is
// looked for if the rest of the cluster may not be read.
func (r *Reader) Address(ctx context.Context, addr netip.Addr, namespace string) (*Found, error) {
	l := newLoader(r, addr)
	err := together(
		func() error { return l.pools(ctx) },
		func() error { return l.blocksOf(ctx, l.found.Addresses) },
	)
	if err != nil {
		return nil, err
	}
	if l.found.Blocks == nil {
		return &l.found, together(
			func() error { return l.endpointsOf(ctx, namespace, "") },
			func() error { return l.podsOf(ctx, namespace, "", "") },
			func() error { return l.statefulSets(ctx, namespace) },
		)
	}
	return &l.found, l.details(ctx, true)
}

// manyReads is the number of requests from which on lists of the whole cluster cost less.
const manyReads = 16

// details reads, for addresses of blocks that were read, the journals of their lessees if journals is
// set, and the pods and owners that these records name.
func (l *loader) details(ctx context.Context, journals bool) error {
	if l.found.Blocks == nil && len(l.found.Endpoints) > 0 {
		return l.statefulSets(ctx, l.found.Endpoints[0].Namespace)
	}
	if journals {
		if err := l.journals(ctx, l.found.lessees()...); err != nil {
			return err
		}
	}
	reads := map[string]func() error{}
	for _, addr := range l.found.Addresses {
		l.reads(ctx, addr, reads)
	}
	if len(reads) > manyReads {
		return together(
			func() error { return l.endpointsOf(ctx, metav1.NamespaceAll, "") },
			func() error { return l.podsOf(ctx, metav1.NamespaceAll, "", "") },
			func() error { return l.statefulSets(ctx, metav1.NamespaceAll) },
		)
	}
	return together(slices.Collect(maps.Values(reads))...)
}

// lessees returns the names of the nodes that lease the addresses.
func (f *Found) lessees() []string {
	nodes := map[string]bool{}
	for _, addr := range f.Addresses {
		b := f.Blocks[lease.BlockOf(addr)]
		if node, ok := b.LesseeOf(addr); ok {
			nodes[node.Name] = true
		}
	}
	return slices.Collect(maps.Keys(nodes))
}

// reads adds the requests for the pod and the owner of an address, each under a name of its own.
func (l *loader) reads(ctx context.Context, addr netip.Addr, reads map[string]func() error) {
	b := l.found.Blocks[lease.BlockOf(addr)]
	node, leased := b.LesseeOf(addr)
	journal, heard := l.found.Journals[node.Name]
	entry := slices.IndexFunc(journal, func(e inventory.Entry) bool { return e.Addr == addr })
	pin, pinned := b.PinAt(addr)
	owners := func(namespace string) {
		reads["owners in "+namespace] = func() error { return l.statefulSets(ctx, namespace) }
	}
	switch id := pin.Identity; {
	case entry >= 0:
		if e := journal[entry]; e.Sticky {
			owners(e.Namespace)
			reads["endpoint "+e.Namespace+"/"+e.Pod] = func() error { return l.endpointsOf(ctx, e.Namespace, e.Pod) }
		}
	case pinned && (id.Lasts() || id.Kind == lease.KindPod):
		field := "metadata.name"
		if id.Lasts() {
			owners(id.Namespace)
			if id.Kind != "" {
				field = "" // the pods of a machine have names of their own
			}
		}
		reads["endpoint "+id.Namespace+"/"+id.Pod] = func() error { return l.endpointsOf(ctx, id.Namespace, id.Pod) }
		reads["pod "+id.Namespace+"/"+id.Pod] = func() error { return l.podsOf(ctx, id.Namespace, field, id.Pod) }
	case leased && !heard:
		reads["endpoints on "+node.Name] = func() error { return l.endpointsOn(ctx, node.Name) }
		reads["pods on "+node.Name] = func() error { return l.podsOf(ctx, metav1.NamespaceAll, "spec.nodeName", node.Name) }
	}
}

// Pod returns the records of the addresses of a pod, also of one that is gone if its name keeps
// them. An empty namespace means all.
func (r *Reader) Pod(ctx context.Context, namespace, name string) (*Found, error) {
	l := newLoader(r)
	pods, err := r.kube.Pods(namespace).List(ctx, metav1.ListOptions{FieldSelector: "metadata.name=" + name})
	if err != nil {
		return nil, r.explain("pods named "+name, err)
	}
	err = together(
		func() error { return l.pools(ctx) },
		func() error { return l.endpointsOf(ctx, namespace, name) },
		func() error { return l.ofMachines(ctx, pods.Items) },
	)
	if err != nil {
		return nil, err
	}
	what := "pod " + name
	if namespace != "" {
		what += " in namespace " + namespace
	}
	if len(pods.Items)+len(l.found.Endpoints) == 0 {
		return nil, &NotFoundError{what}
	}
	for i := range pods.Items {
		if node := pods.Items[i].Spec.NodeName; node != "" && !pods.Items[i].Spec.HostNetwork {
			if err := l.journals(ctx, node); err != nil {
				return nil, err
			}
		}
	}
	l.addressesOf(pods.Items)
	if len(l.found.Addresses) == 0 && len(pods.Items) == 0 {
		return nil, fmt.Errorf("there is no %s, and its name keeps no address", what)
	}
	if len(l.found.Addresses) == 0 {
		return nil, withoutAddress(&pods.Items[0])
	}
	l.keep(func(f *Found) { f.addPods(pods.Items) })
	if err := l.blocksOf(ctx, l.found.Addresses); err != nil {
		return nil, err
	}
	return &l.found, l.details(ctx, true)
}

// ofMachines reads the endpoints of the virtual machines that pods run: they have the machine's name.
func (l *loader) ofMachines(ctx context.Context, pods []corev1.Pod) error {
	for i := range pods {
		if machine, ok := identity.MachineOf(&pods[i]); ok {
			if err := l.endpointsOf(ctx, pods[i].Namespace, machine); err != nil {
				return err
			}
		}
	}
	return nil
}

// addressesOf collects the addresses of pods from endpoints, from the journals of their nodes and from
// the pods' status.
func (l *loader) addressesOf(pods []corev1.Pod) {
	add := func(addr netip.Addr) {
		if !slices.Contains(l.found.Addresses, addr) {
			l.found.Addresses = append(l.found.Addresses, addr)
		}
	}
	for _, e := range l.found.Endpoints {
		for _, a := range e.Addresses {
			add(a.Addr)
		}
	}
	for i := range pods {
		for _, e := range l.found.Journals[pods[i].Spec.NodeName] {
			if e.Owner.PodUID == identity.UID(&pods[i]) && (e.State == lease.Assigned || e.State == lease.Placing) {
				add(e.Addr)
			}
		}
	}
	for i := range pods {
		for _, a := range told(&pods[i]) {
			if l.found.Pools == nil || len(l.found.Offering(a.Addr)) > 0 {
				add(a.Addr)
			}
		}
	}
}

// withoutAddress returns why a pod has no address of a pool.
func withoutAddress(pod *corev1.Pod) error {
	name := pod.Namespace + "/" + pod.Name
	if pod.Spec.HostNetwork {
		return fmt.Errorf("pod %s uses the addresses of its node (hostNetwork)", name)
	}
	return fmt.Errorf("pod %s has no address of a SpiderIPPool: kubectl holdfast why %s -n %s says what it would get", name, pod.Name, pod.Namespace)
}

// Node returns the records of the addresses that a node leases.
func (r *Reader) Node(ctx context.Context, name string) (*Found, error) {
	l := newLoader(r)
	node, err := r.kube.Nodes().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return nil, r.explain("node "+name, err)
	}
	err = together(
		func() error { return l.pools(ctx) },
		func() error { return l.blocks(ctx, cluster.LesseeSelector(string(node.UID))) },
	)
	if err != nil {
		return nil, err
	}
	for _, b := range l.found.Blocks {
		for offset := range b.LeasedTo(string(node.UID)).Offsets() {
			l.found.Addresses = append(l.found.Addresses, b.Addr(offset))
		}
	}
	slices.SortFunc(l.found.Addresses, netip.Addr.Compare)
	return &l.found, l.details(ctx, true)
}

// Pool returns the records of the addresses of a pool that are leased or kept, and the pool itself.
// Without journals, addresses that rest count as in reserve.
func (r *Reader) Pool(ctx context.Context, name string, journals bool) (*Found, inventory.Pool, error) {
	l := newLoader(r)
	stored, err := r.kinds.IPPools().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return nil, inventory.Pool{}, r.explain("pool "+name, err)
	}
	pool := inventory.Pool{Name: name, Parts: stored.Spec.PerNode}
	if pool.Addresses, err = stored.Spec.Addresses(); err != nil {
		return nil, pool, fmt.Errorf("no pod gets an address of pool %s: %w", name, err)
	}
	err = together(
		func() error { return l.pools(ctx) },
		func() error { return l.blocks(ctx, "") },
	)
	if err == nil && l.found.Blocks == nil {
		err = &forbiddenError{"IPBlocks, which have the addresses of pools"}
	}
	if err != nil {
		return nil, pool, err
	}
	switch {
	case stored.Spec.Disable:
		l.note(fmt.Errorf("pool %s is disabled (spec.disable): no pod gets an address of it", name))
	case stored.DeletionTimestamp != nil:
		l.note(fmt.Errorf("pool %s is being deleted: no pod gets an address of it", name))
	}
	l.found.Addresses = l.found.Taken(pool.Addresses)
	return &l.found, pool, l.details(ctx, journals)
}
