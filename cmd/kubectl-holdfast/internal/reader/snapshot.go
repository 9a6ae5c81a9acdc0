package reader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/audit"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Snapshot returns the records of the whole cluster. The status of pods stands for their kernels, and
// Unseen has the records that could not be read.
func (r *Reader) Snapshot(ctx context.Context) audit.Snapshot {
	s := &snapshot{Reader: r}
	s.taken.Sticky = true
	all := metav1.ListOptions{}
	var calls sync.WaitGroup
	calls.Go(func() { s.pods(ctx) })
	calls.Go(func() { s.settings(ctx) })
	calls.Go(func() { s.machines(ctx) })
	calls.Go(func() {
		list, err := r.kube.Nodes().List(ctx, all)
		each(s, "nodes", audit.Nodes, list, err, func(n *corev1.Node) error {
			s.taken.Nodes = append(s.taken.Nodes, audit.Node{Name: n.Name, UID: string(n.UID), Namespaces: []audit.Namespace{}})
			return nil
		})
	})
	calls.Go(func() {
		list, err := r.kube.StatefulSets("").List(ctx, all)
		each(s, "StatefulSets", audit.StatefulSets, list, err, func(o *appsv1.StatefulSet) error {
			s.taken.StatefulSets = append(s.taken.StatefulSets, audit.StatefulSetOf(o))
			return nil
		})
	})
	calls.Go(func() {
		list, err := r.kinds.Endpoints("").List(ctx, all)
		each(s, "SpiderEndpoints", audit.Endpoints, list, err, func(o *v2beta1.SpiderEndpoint) error {
			return keep(&s.taken.Endpoints, o, audit.EndpointOf)
		})
	})
	calls.Go(func() {
		list, err := r.kinds.IPPools().List(ctx, all)
		each(s, "SpiderIPPools", audit.Pools, list, err, func(o *v2beta1.SpiderIPPool) error {
			return keep(&s.taken.Pools, o, audit.PoolOf)
		})
	})
	calls.Go(func() {
		list, err := r.kinds.IPBlocks().List(ctx, all)
		each(s, "IPBlocks", audit.Blocks, list, err, func(o *v1alpha1.IPBlock) error {
			return keep(&s.taken.Blocks, o, audit.BlockOf)
		})
	})
	calls.Wait()
	s.place()
	s.journals(ctx)
	return s.taken
}

// snapshot is a snapshot that is being taken.
type snapshot struct {
	*Reader
	mu    sync.Mutex
	taken audit.Snapshot
	// sandboxes are the pods that may have a sandbox, by the name of their node.
	sandboxes map[string][]audit.Namespace
}

// unseen notes a record that could not be read.
func (s *snapshot) unseen(list audit.Lists, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken.Missing |= list
	if text := err.Error(); !slices.Contains(s.taken.Unseen, text) {
		s.taken.Unseen = append(s.taken.Unseen, text)
	}
}

// each calls add for the items of a list, or records why there is none.
func each[T metav1.Object](s *snapshot, what string, of audit.Lists, list runtime.Object, err error, add func(T) error) {
	if err != nil {
		s.unseen(of, s.explain(what, err))
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = meta.EachListItem(list, func(item runtime.Object) error { // errors of add are noted here
		if o, ok := item.(T); ok {
			if err := add(o); err != nil {
				s.taken.Unseen = append(s.taken.Unseen, fmt.Sprintf("%s of the %s is invalid: %v", o.GetName(), what, err))
			}
		}
		return nil
	})
}

// keep adds the record of an object.
func keep[T, R any](to *[]R, from *T, parse func(*T) (R, error)) error {
	record, err := parse(from)
	if err == nil {
		*to = append(*to, record)
	}
	return err
}

// pods reads all pods, and the addresses that their status tells.
func (s *snapshot) pods(ctx context.Context) {
	list, err := s.kube.Pods("").List(ctx, metav1.ListOptions{})
	s.mu.Lock()
	s.sandboxes = map[string][]audit.Namespace{}
	s.mu.Unlock()
	each(s, "pods", audit.Pods, list, err, func(o *corev1.Pod) error {
		pod, err := audit.PodOf(o)
		s.taken.Pods = append(s.taken.Pods, pod)
		if pod.HostNetwork || pod.Node == "" || cluster.Finished(o) {
			return err
		}
		ns := audit.Namespace{Namespace: pod.Namespace, Pod: pod.Name, PodUID: pod.UID, Told: true}
		for _, a := range told(o) {
			prefix, _ := a.Addr.Prefix(a.Addr.BitLen()) // the status has no length, and this one always fits
			ns.Addresses = append(ns.Addresses, audit.InterfaceAddress{Interface: a.By.Interface, Prefix: prefix})
		}
		s.sandboxes[pod.Node] = append(s.sandboxes[pod.Node], ns)
		return err
	})
}

// place gives the pods to their nodes.
func (s *snapshot) place() {
	for i := range s.taken.Nodes {
		n := &s.taken.Nodes[i]
		n.Namespaces = append(n.Namespaces, s.sandboxes[n.Name]...)
	}
}

// journals reads the journals of all nodes at once. A node without agent that leases nothing has an
// empty one.
func (s *snapshot) journals(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, AgentsTimeout)
	defer cancel()
	agents, err := s.Agents(ctx, "")
	if err != nil {
		s.unseen(0, err)
		return
	}
	leases := map[string]bool{}
	for _, b := range s.taken.Blocks {
		for _, l := range b.Leases {
			leases[l.NodeUID] = true
		}
	}
	var calls errgroup.Group
	calls.SetLimit(agentsAtOnce)
	for i := range s.taken.Nodes {
		n := &s.taken.Nodes[i]
		agent := agents[n.Name]
		if agent == nil && !leases[n.UID] {
			n.Journal = []lease.Entry{}
		}
		if agent == nil {
			continue // package audit reports a journal that is missing
		}
		calls.Go(func() error {
			entries, err := s.journalOnce(ctx, agent)
			if err != nil {
				s.unseen(0, err)
				return nil
			}
			n.Journal = []lease.Entry{}
			for _, e := range entries {
				n.Journal = append(n.Journal, e.Entry)
			}
			return nil
		})
	}
	_ = calls.Wait() // the errors are noted
}

// journalOnce is Journal, without a second wait for an agent that was silent.
func (r *Reader) journalOnce(ctx context.Context, agent *corev1.Pod) ([]inventory.Entry, error) {
	if silent, ok := r.silent.Load(agent.Spec.NodeName); ok {
		return nil, silent.(*silentError)
	}
	entries, err := r.Journal(ctx, agent)
	if silent, ok := errors.AsType[*silentError](err); ok {
		r.silent.Store(agent.Spec.NodeName, silent)
	}
	return entries, err
}

// settings reads the agents' settings for StatefulSets and endpoints.
func (s *snapshot) settings(ctx context.Context) {
	files, _, err := s.files(ctx)
	if err != nil {
		s.unseen(0, err)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.taken.Apply(files["conf.yml"]); err != nil {
		s.taken.Unseen = append(s.taken.Unseen, err.Error())
	}
}

// machines reads the names of KubeVirt's virtual machines. If they cannot be read, nothing is said
// about their addresses.
func (s *snapshot) machines(ctx context.Context) {
	machines := map[string]bool{}
	for _, resource := range []string{"virtualmachines", "virtualmachineinstances"} {
		of := schema.GroupVersionResource{Group: "kubevirt.io", Version: "v1", Resource: resource}
		list, err := s.metadata.Resource(of).List(ctx, metav1.ListOptions{})
		if apierrors.IsNotFound(err) {
			continue // KubeVirt is not installed
		}
		if err != nil {
			return
		}
		for _, m := range list.Items {
			machines[m.Namespace+"/"+m.Name] = true
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken.Machines = machines
}
