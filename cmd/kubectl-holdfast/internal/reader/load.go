package reader

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// atOnce is how many requests are under way at a time.
const atOnce = 32

// Found are the records of a subject: an address, a pod, a pool or a node.
type Found struct {
	inventory.Records
	// Addresses are the addresses of the subject, in order.
	Addresses []netip.Addr
	// Hidden says which parts are missing, and why.
	Hidden []string
}

// loader reads records into a Found. Its methods may be called from many goroutines.
type loader struct {
	*Reader
	mu    sync.Mutex
	found Found
	// asked are the nodes with agents that were asked for their journal. Only journals uses it.
	asked map[string]bool
	// stored are the SpiderIPPools as they are.
	stored []v2beta1.SpiderIPPool
}

func newLoader(r *Reader, addrs ...netip.Addr) *loader {
	return &loader{Reader: r, found: Found{Addresses: addrs, Records: inventory.Records{Retained: map[string]bool{}}}, asked: map[string]bool{}}
}

// together calls all of the functions at once, and returns the first error.
func together(calls ...func() error) error {
	group := errgroup.Group{}
	group.SetLimit(atOnce)
	for _, call := range calls {
		group.Go(call)
	}
	return group.Wait()
}

// keep stores records.
func (l *loader) keep(store func(*Found)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	store(&l.found)
}

// hide notes a missing part that the operator may not read. Other errors are returned.
func (l *loader) hide(what string, err error) error {
	err = l.explain(what, err)
	if !isForbidden(err) {
		return err
	}
	l.note(err)
	return nil
}

func (l *loader) note(err error) {
	l.keep(func(f *Found) {
		if text := err.Error(); !slices.Contains(f.Hidden, text) {
			f.Hidden = append(f.Hidden, text)
		}
	})
}

// pools reads all pools and reservations.
func (l *loader) pools(ctx context.Context) error {
	pools, err := l.kinds.IPPools().List(ctx, metav1.ListOptions{})
	if err != nil {
		return l.hide("SpiderIPPools", err)
	}
	reserved, err := l.kinds.ReservedIPs().List(ctx, metav1.ListOptions{})
	if err != nil {
		return l.hide("SpiderReservedIPs", err)
	}
	l.keep(func(f *Found) {
		f.Pools, l.stored = []inventory.Pool{}, pools.Items
		for i := range pools.Items {
			if set, err := pools.Items[i].Spec.Addresses(); err == nil { // no pod gets an address of an invalid pool
				f.Pools = append(f.Pools, inventory.Pool{Name: pools.Items[i].Name, Addresses: set, Parts: pools.Items[i].Spec.PerNode})
			}
		}
		for i := range reserved.Items {
			if set, _ := reserved.Items[i].Spec.Addresses(); set != nil && reserved.Items[i].DeletionTimestamp == nil {
				f.Reserved = append(f.Reserved, inventory.Pool{Name: reserved.Items[i].Name, Addresses: set})
			}
		}
	})
	return nil
}

// blocksOf reads the blocks of single addresses.
func (l *loader) blocksOf(ctx context.Context, addrs []netip.Addr) error {
	var calls []func() error
	seen := map[netip.Prefix]bool{}
	for _, addr := range addrs {
		prefix := lease.BlockOf(addr)
		if seen[prefix] {
			continue
		}
		seen[prefix] = true
		calls = append(calls, func() error {
			stored, err := l.kinds.IPBlocks().Get(ctx, lease.Name(prefix), metav1.GetOptions{})
			if apierrors.IsNotFound(err) && l.explain("", err) != ErrNotInstalled {
				l.keepBlock(lease.Block{})
				return nil
			}
			if err != nil {
				return l.hide("IPBlocks", err)
			}
			block, err := l.api.FromIPBlock(stored)
			if err != nil {
				return err
			}
			l.keepBlock(block)
			return nil
		})
	}
	return together(calls...)
}

// keepBlock stores a block. A zero block only says that blocks can be read.
func (l *loader) keepBlock(b lease.Block) {
	l.keep(func(f *Found) {
		if f.Blocks == nil {
			f.Blocks = map[netip.Prefix]lease.Block{}
		}
		if b.Prefix().IsValid() {
			f.Blocks[b.Prefix()] = b
		}
	})
}

// blocks reads the selected blocks.
func (l *loader) blocks(ctx context.Context, selector string) error {
	list, err := l.kinds.IPBlocks().List(ctx, metav1.ListOptions{LabelSelector: selector})
	if err != nil {
		return l.hide("IPBlocks", err)
	}
	l.keepBlock(lease.Block{})
	for i := range list.Items {
		block, err := l.api.FromIPBlock(&list.Items[i])
		if err != nil {
			l.note(err)
			continue
		}
		l.keepBlock(block)
	}
	return nil
}

// journals reads the journals of nodes. An agent that does not answer is a gap.
func (l *loader) journals(ctx context.Context, nodes ...string) error {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return l.asked[node] })
	if len(nodes) == 0 {
		return nil
	}
	one := ""
	if len(nodes) == 1 {
		one = nodes[0]
	}
	agents, err := l.Agents(ctx, one)
	if err != nil {
		l.note(err)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, AgentsTimeout)
	defer cancel()
	var calls errgroup.Group
	calls.SetLimit(agentsAtOnce)
	for _, node := range nodes {
		l.asked[node] = true
		calls.Go(func() error {
			l.journal(ctx, node, agents)
			return nil
		})
	}
	return calls.Wait()
}

func (l *loader) journal(ctx context.Context, node string, agents map[string]*corev1.Pod) {
	agent := agents[node]
	if agent == nil {
		l.note(fmt.Errorf("node %s has no agent: the age and the cool-down of its addresses are unknown", node))
		return
	}
	entries, err := l.Journal(ctx, agent)
	if err != nil {
		l.note(err)
		return
	}
	l.keep(func(f *Found) {
		if f.Journals == nil {
			f.Journals = map[string][]inventory.Entry{}
		}
		f.Journals[node] = entries
	})
}

// endpointsOf reads endpoints: that of a name, or all of a namespace if the name is empty.
func (l *loader) endpointsOf(ctx context.Context, namespace, name string) error {
	o := metav1.ListOptions{}
	if name != "" {
		o.FieldSelector = fields.OneTermEqualSelector("metadata.name", name).String()
	}
	list, err := l.kinds.Endpoints(namespace).List(ctx, o)
	return l.keepEndpoints(list, err)
}

// endpointsOn reads the endpoints of a node's pods.
func (l *loader) endpointsOn(ctx context.Context, node string) error {
	list, err := cluster.EndpointsOn(ctx, l.kinds, node, metav1.ListOptions{})
	return l.keepEndpoints(list, err)
}

func (l *loader) keepEndpoints(list *v2beta1.SpiderEndpointList, err error) error {
	if err != nil {
		return l.hide("SpiderEndpoints", err)
	}
	l.keep(func(f *Found) {
		for i := range list.Items {
			// An endpoint that is being deleted or is invalid has no effect on a pod either.
			if e, err := cluster.FromSpiderEndpoint(&list.Items[i]); err == nil {
				f.Endpoints = append(f.Endpoints, e)
				if identity.RetentionNoteOf(&list.Items[i]).Since != "" {
					f.Retained[e.Namespace+"/"+e.Pod] = true
				}
			}
		}
	})
	return nil
}

// podsOf reads pods by a field, or all of a namespace if the field is empty.
func (l *loader) podsOf(ctx context.Context, namespace, field, value string) error {
	o := metav1.ListOptions{}
	if field != "" {
		o.FieldSelector = fields.OneTermEqualSelector(field, value).String()
	}
	list, err := l.kube.Pods(namespace).List(ctx, o)
	if err != nil {
		return l.hide("pods", err)
	}
	l.keep(func(f *Found) { f.addPods(list.Items) })
	return nil
}

// addPods adds pods, and the addresses that their status tells. With an empty list, it is known that
// there are none.
func (f *Found) addPods(pods []corev1.Pod) {
	if f.Pods == nil {
		f.Pods = map[string]string{}
	}
	for i := range pods {
		f.Pods[identity.UID(&pods[i])] = pods[i].Namespace + "/" + pods[i].Name
		f.Told = append(f.Told, told(&pods[i])...)
	}
}

// told returns the claims of a pod that has a sandbox, by its status.
func told(pod *corev1.Pod) []holder.Claim {
	if p, ok := holder.PodOf(pod); ok && p.Sandbox {
		return holder.OfPod(&p)
	}
	return nil
}

// statefulSets reads the StatefulSets of a namespace.
func (l *loader) statefulSets(ctx context.Context, namespace string) error {
	list, err := l.kube.StatefulSets(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return l.hide("StatefulSets", err)
	}
	l.keep(func(f *Found) {
		if f.StatefulSets == nil {
			f.StatefulSets = map[string]identity.Window{}
		}
		for i := range list.Items {
			f.StatefulSets[list.Items[i].Namespace+"/"+list.Items[i].Name] = identity.WindowOf(&list.Items[i])
		}
	})
	return nil
}
