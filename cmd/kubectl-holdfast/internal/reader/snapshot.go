package reader

import (
	"cmp"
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
	"github.com/holdfast-ipam/holdfast/internal/subnetview"
	"github.com/holdfast-ipam/holdfast/internal/why"
	"github.com/holdfast-ipam/holdfast/lease"
)

// TakeAuditSnapshot reads the address records of the whole cluster for an audit. Pod addresses come from the pods'
// status, because a kubectl plugin cannot read network namespaces. The result's field Unseen lists the
// records that could not be read.
func (r *Reader) TakeAuditSnapshot(ctx context.Context) audit.Snapshot {
	s := &snapshotBuilder{Reader: r, settings: why.DefaultAgentSettings()}
	s.snapshot.Sticky = true
	all := metav1.ListOptions{}
	var calls sync.WaitGroup
	calls.Go(func() { s.loadPods(ctx) })
	calls.Go(func() { s.loadAgentSettings(ctx) })
	calls.Go(func() { s.loadVirtualMachineNames(ctx) })
	calls.Go(func() {
		list, err := r.kube.Nodes().List(ctx, all)
		addListedObjectsToSnapshot(s, "nodes", audit.KindNodes, list, err, func(n *corev1.Node) error {
			s.snapshot.Nodes = append(s.snapshot.Nodes, audit.Node{Name: n.Name, UID: string(n.UID), Object: n, Namespaces: []audit.NetworkNamespace{}})
			return nil
		})
	})
	calls.Go(func() {
		list, err := r.kube.StatefulSets("").List(ctx, all)
		addListedObjectsToSnapshot(s, "StatefulSets", audit.KindStatefulSets, list, err, func(o *appsv1.StatefulSet) error {
			s.snapshot.StatefulSets = append(s.snapshot.StatefulSets, audit.ConvertStatefulSet(o))
			return nil
		})
	})
	calls.Go(func() {
		list, err := r.kinds.Endpoints("").List(ctx, all)
		addListedObjectsToSnapshot(s, "SpiderEndpoints", audit.KindEndpoints, list, err, func(o *v2beta1.SpiderEndpoint) error {
			return appendParsed(&s.snapshot.Endpoints, o, audit.ConvertEndpoint)
		})
	})
	calls.Go(func() {
		list, err := r.kinds.IPPools().List(ctx, all)
		addListedObjectsToSnapshot(s, "SpiderIPPools", audit.KindPools, list, err, func(o *v2beta1.SpiderIPPool) error {
			return appendParsed(&s.snapshot.Pools, o, audit.ConvertPool)
		})
	})
	calls.Go(func() {
		list, err := r.kinds.IPBlocks().List(ctx, all)
		addListedObjectsToSnapshot(s, "IPBlocks", audit.KindBlocks, list, err, func(o *v1alpha1.IPBlock) error {
			return appendParsed(&s.snapshot.Blocks, o, audit.ConvertBlock)
		})
	})
	calls.Wait()
	s.loadSubnets(ctx)
	s.loadPoolsOfNetworks(ctx)
	s.noteUnknownNodes()
	s.addSandboxesToNodes()
	s.loadJournals(ctx)
	return s.snapshot
}

// snapshotBuilder collects an audit.Snapshot from concurrent reads.
type snapshotBuilder struct {
	*Reader
	mu       sync.Mutex
	snapshot audit.Snapshot
	settings why.AgentSettings
	// subnets has the settings for subnets. It is nil if they could not be read.
	subnets *subnetview.Cluster
	// sandboxes holds, by node name, a network namespace for each pod that may have a sandbox.
	sandboxes map[string][]audit.NetworkNamespace
}

// recordReadFailure records in the snapshot that a read has failed. The argument kind is the resource kind that
// could not be listed, or 0 for any other read.
func (s *snapshotBuilder) recordReadFailure(kind audit.ResourceKindSet, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.snapshot.Missing |= kind
	if text := err.Error(); !slices.Contains(s.snapshot.Unseen, text) {
		s.snapshot.Unseen = append(s.snapshot.Unseen, text)
	}
}

// addListedObjectsToSnapshot calls add for each object of a list from the API server. If listErr is not nil,
// it records in the snapshot that the list could not be read.
func addListedObjectsToSnapshot[T metav1.Object](s *snapshotBuilder, kindName string, kind audit.ResourceKindSet, list runtime.Object, listErr error, add func(T) error) {
	if listErr != nil {
		s.recordReadFailure(kind, s.explainAPIError(kindName, listErr))
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = meta.EachListItem(list, func(item runtime.Object) error { // The callback never returns an error.
		if o, ok := item.(T); ok {
			if err := add(o); err != nil {
				s.snapshot.Unseen = append(s.snapshot.Unseen, fmt.Sprintf("%s of the %s is invalid: %v", o.GetName(), kindName, err))
			}
		}
		return nil
	})
}

// appendParsed converts an object with parse, and appends the result unless parse fails.
func appendParsed[T, R any](to *[]R, from *T, parse func(*T) (R, error)) error {
	record, err := parse(from)
	if err == nil {
		*to = append(*to, record)
	}
	return err
}

// loadPods reads all pods, and the addresses in their status.
func (s *snapshotBuilder) loadPods(ctx context.Context) {
	list, err := s.kube.Pods("").List(ctx, metav1.ListOptions{})
	s.mu.Lock()
	s.sandboxes = map[string][]audit.NetworkNamespace{}
	s.mu.Unlock()
	addListedObjectsToSnapshot(s, "pods", audit.KindPods, list, err, func(o *corev1.Pod) error {
		pod, err := audit.ConvertPod(o)
		s.snapshot.Pods = append(s.snapshot.Pods, pod)
		if pod.HostNetwork || pod.Node == "" || cluster.AllContainersFinished(o) {
			return err
		}
		ns := audit.NetworkNamespace{Namespace: pod.Namespace, Pod: pod.Name, PodUID: pod.UID, FromStatus: true}
		for _, a := range addressesInPodStatus(o) {
			// A pod's status has no prefix lengths, so /32 or /128 is used. Prefix cannot fail for that
			// length.
			prefix, _ := a.Addr.Prefix(a.Addr.BitLen())
			ns.Addresses = append(ns.Addresses, audit.InterfaceAddress{Interface: a.Holder.Interface, Prefix: prefix})
		}
		s.sandboxes[pod.Node] = append(s.sandboxes[pod.Node], ns)
		return err
	})
}

// addSandboxesToNodes adds each pod's sandbox to its node in the snapshot.
func (s *snapshotBuilder) addSandboxesToNodes() {
	for i := range s.snapshot.Nodes {
		n := &s.snapshot.Nodes[i]
		n.Namespaces = append(n.Namespaces, s.sandboxes[n.Name]...)
	}
}

// loadJournals reads the journals of all nodes in parallel. A node that has no agent and no leases gets an
// empty journal.
func (s *snapshotBuilder) loadJournals(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, AllAgentsTimeout)
	defer cancel()
	agents, err := s.AgentPodsByNode(ctx, "")
	if err != nil {
		s.recordReadFailure(0, err)
		return
	}
	leases := map[string]bool{}
	for _, b := range s.snapshot.Blocks {
		for _, l := range b.Leases {
			leases[l.NodeUID] = true
		}
	}
	var calls errgroup.Group
	calls.SetLimit(maxConcurrentAgentQueries)
	for i := range s.snapshot.Nodes {
		n := &s.snapshot.Nodes[i]
		agent := agents[n.Name]
		if agent == nil && !leases[n.UID] {
			n.Journal = []lease.Entry{}
		}
		if agent == nil {
			continue // Package audit reports the missing journal.
		}
		calls.Go(func() error {
			entries, err := s.fetchJournalUnlessTimedOutBefore(ctx, agent)
			if err != nil {
				s.recordReadFailure(0, err)
				return nil
			}
			n.Journal = []lease.Entry{}
			for _, e := range entries {
				n.Journal = append(n.Journal, e.Entry)
			}
			return nil
		})
	}
	_ = calls.Wait() // The goroutines have recorded their errors.
}

// fetchJournalUnlessTimedOutBefore is like Journal, but fails at once for an agent that has timed out before.
func (r *Reader) fetchJournalUnlessTimedOutBefore(ctx context.Context, agent *corev1.Pod) ([]inventory.JournalEntry, error) {
	if silent, ok := r.timedOutAgents.Load(agent.Spec.NodeName); ok {
		return nil, silent.(*agentTimeoutError)
	}
	entries, err := r.FetchJournal(ctx, agent)
	if silent, ok := errors.AsType[*agentTimeoutError](err); ok {
		r.timedOutAgents.Store(agent.Spec.NodeName, silent)
	}
	return entries, err
}

// loadAgentSettings reads whether StatefulSet pods keep their addresses, which pods get SpiderEndpoints, and the
// settings for subnets.
func (s *snapshotBuilder) loadAgentSettings(ctx context.Context) {
	files, _, err := s.readChartConfigMapFiles(ctx)
	if err != nil {
		s.recordReadFailure(0, err)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := cmp.Or(s.snapshot.ParseAgentSettings(files["conf.yml"]), s.settings.MergeYAML(files["conf.yml"])); err != nil {
		s.snapshot.Unseen = append(s.snapshot.Unseen, err.Error())
	}
	if s.subnets, err = newSubnetView(files); err != nil {
		s.snapshot.Unseen = append(s.snapshot.Unseen, err.Error())
	}
}

// loadVirtualMachineNames reads the names of KubeVirt's virtual machines. If they cannot be read, the audit
// does not check whether a machine that owns an address exists.
func (s *snapshotBuilder) loadVirtualMachineNames(ctx context.Context) {
	machines := map[string]bool{}
	for _, resource := range []string{"virtualmachines", "virtualmachineinstances"} {
		of := schema.GroupVersionResource{Group: "kubevirt.io", Version: "v1", Resource: resource}
		list, err := s.metadata.Resource(of).List(ctx, metav1.ListOptions{})
		if apierrors.IsNotFound(err) {
			continue // KubeVirt is not installed.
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
	s.snapshot.Machines = machines
}
