package reader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/audit"
	"github.com/holdfast-ipam/holdfast/internal/feature/placement/affinity"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// AuditRecords are the address records of the whole cluster. The field Unseen lists those that could not be read.
type AuditRecords struct {
	audit.Snapshot
	// Unchecked says which checks are left out for lack of a right that roles for an earlier release did not need.
	Unchecked []string
}

// auditBuilder converts the snapshot for an audit.
type auditBuilder struct {
	*Reader
	mu      sync.Mutex
	records AuditRecords
}

// ReadForAudit reads the records for an audit. Pod addresses come from the pods' status, because a kubectl plugin
// cannot read network namespaces.
func (r *Reader) ReadForAudit(ctx context.Context) AuditRecords {
	b := &auditBuilder{Reader: r}
	s := &b.records.Snapshot
	var pods []*corev1.Pod
	var calls sync.WaitGroup
	calls.Go(func() {
		var err error
		pods, err = r.pods(ctx, "", "", "")
		s.Pods = convertForAudit(b, "pods", audit.KindPods, pods, err, audit.ConvertPod)
	})
	calls.Go(func() {
		nodes, err := r.nodes(ctx, "")
		s.Nodes = convertForAudit(b, "nodes", audit.KindNodes, nodes, err, func(n *corev1.Node) (audit.Node, error) {
			return audit.Node{Name: n.Name, UID: string(n.UID), Object: n, Namespaces: []audit.NetworkNamespace{}}, nil
		})
	})
	calls.Go(func() {
		sets, err := r.statefulSets(ctx, "")
		b.recordListFailure("StatefulSets", audit.KindStatefulSets, err)
		for _, set := range sets {
			s.StatefulSets = append(s.StatefulSets, audit.ConvertStatefulSet(set))
		}
	})
	calls.Go(func() {
		endpoints, err := r.endpoints(ctx, "", "")
		s.Endpoints = convertForAudit(b, "SpiderEndpoints", audit.KindEndpoints, endpoints, err, audit.ConvertEndpoint)
	})
	calls.Go(func() {
		pools, err := r.pools(ctx)
		s.Pools = convertForAudit(b, "SpiderIPPools", audit.KindPools, pools, err, audit.ConvertPool)
	})
	calls.Go(func() {
		blocks, err := r.blocks(ctx, "")
		s.Blocks = convertForAudit(b, "IPBlocks", audit.KindBlocks, blocks, err, audit.ConvertBlock)
	})
	calls.Go(func() { b.addVirtualMachineNames(ctx) })
	settings, err := r.settings(ctx)
	calls.Wait()
	b.recordUnseen(errors.Join(err, settings.invalid, s.ParseAgentSettings(settings.files["conf.yml"])))
	if err == nil {
		b.addSubnets(ctx, settings)
	}
	b.addPoolsOfNetworks(ctx, settings)
	b.noteUnknownNodes(ctx)
	b.addSandboxes(pods)
	b.addJournals(ctx)
	return b.records
}

// convertForAudit converts the objects of a list, and records what could not be read or converted.
func convertForAudit[T metav1.Object, R any](b *auditBuilder, kindName string, kind audit.ResourceKindSet, objects []T, listErr error, convert func(T) (R, error)) (records []R) {
	b.recordListFailure(kindName, kind, listErr)
	for _, object := range objects {
		if record, err := convert(object); err != nil {
			b.recordUnseen(fmt.Errorf("%s of the %s is invalid: %w", object.GetName(), kindName, err))
		} else {
			records = append(records, record)
		}
	}
	return records
}

func (b *auditBuilder) recordListFailure(kindName string, kind audit.ResourceKindSet, err error) {
	if err != nil {
		b.recordUnseen(b.explainAPIError(kindName, err))
		b.mu.Lock()
		defer b.mu.Unlock()
		b.records.Missing |= kind
	}
}

// recordUnseen records why something could not be read. It ignores nil.
func (b *auditBuilder) recordUnseen(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil && !slices.Contains(b.records.Unseen, err.Error()) {
		b.records.Unseen = append(b.records.Unseen, err.Error())
	}
}

// recordUnchecked records a check that is left out for lack of a right, and any other error as a failure to read.
func (b *auditBuilder) recordUnchecked(check string, err error) {
	if !isForbidden(err) {
		b.recordUnseen(ignoreMissingKind(err))
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.records.Unchecked = append(b.records.Unchecked, check+" are not checked: "+err.Error())
}

// addSandboxes gives each node a network namespace for each of its pods that may have a sandbox.
func (b *auditBuilder) addSandboxes(pods []*corev1.Pod) {
	byNode := map[string][]audit.NetworkNamespace{}
	for _, o := range pods {
		pod, _ := audit.ConvertPod(o) // The error is recorded already.
		if pod.HostNetwork || pod.Node == "" || cluster.AllContainersFinished(o) {
			continue
		}
		ns := audit.NetworkNamespace{Namespace: pod.Namespace, Pod: pod.Name, PodUID: pod.UID, FromStatus: true}
		for _, a := range addressesInPodStatus(o) {
			prefix, _ := a.Addr.Prefix(a.Addr.BitLen()) // A pod's status has no prefix lengths.
			ns.Addresses = append(ns.Addresses, audit.InterfaceAddress{Interface: a.Holder.Interface, Prefix: prefix})
		}
		byNode[pod.Node] = append(byNode[pod.Node], ns)
	}
	for i := range b.records.Nodes {
		n := &b.records.Nodes[i]
		n.Namespaces = append(n.Namespaces, byNode[n.Name]...)
	}
}

// addJournals reads the journals of all nodes. Only a node that is not meant to have an agent, and has no leases, gets
// an empty journal without being asked.
func (b *auditBuilder) addJournals(ctx context.Context) {
	agents, err := b.AgentPodsByNode(ctx, "")
	if err != nil {
		b.recordUnseen(err)
		return
	}
	daemons := b.readDaemons(ctx)
	if !daemons.HasController() {
		b.recordUnseen(errors.New("no controller is ready, so nothing keeps the records up to date: kubectl holdfast status says why"))
	}
	leases := map[string]bool{}
	for _, block := range b.records.Blocks {
		for _, l := range block.Leases {
			leases[l.NodeUID] = true
		}
	}
	needsAgent := sync.OnceValue(func() map[string]bool {
		daemons.Sets, _ = b.daemonSets(ctx) // Without them, every node needs one.
		return daemons.NodesThatNeedAnAgent()
	})
	byName := map[string]*audit.Node{}
	var asked []*corev1.Pod
	for i := range b.records.Nodes {
		n := &b.records.Nodes[i]
		switch byName[n.Name] = n; {
		case agents[n.Name] != nil:
			asked = append(asked, agents[n.Name])
		case needsAgent()[n.Name]:
			b.recordUnseen(fmt.Errorf("node %s has no agent: kubectl holdfast status says why", n.Name))
		case !leases[n.UID]:
			n.Journal = []lease.Entry{}
		}
	}
	b.forEachAgent(ctx, asked, func(ctx context.Context, agent *corev1.Pod) {
		entries, err := b.fetchJournalUnlessTimedOutBefore(ctx, agent)
		if b.recordUnseen(err); err == nil {
			n := byName[agent.Spec.NodeName]
			n.Journal = make([]lease.Entry, len(entries))
			for i, e := range entries {
				n.Journal[i] = e.Entry
			}
		}
	})
}

// fetchJournalUnlessTimedOutBefore is like FetchJournal, but fails at once for an agent that has timed out before.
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

// addVirtualMachineNames reads the names of KubeVirt's virtual machines, which show whether a machine that owns an
// address exists.
func (b *auditBuilder) addVirtualMachineNames(ctx context.Context) {
	machines := map[string]bool{}
	for _, resource := range []string{"virtualmachines", "virtualmachineinstances"} {
		client := b.metadata.Resource(schema.GroupVersionResource{Group: "kubevirt.io", Version: "v1", Resource: resource})
		stored, err := listOnce[*metav1.PartialObjectMetadata](ctx, b.snapshot, selected{kind: resource}, client.List)
		if err != nil && !apierrors.IsNotFound(err) {
			if b.servesGroup(ctx, "kubevirt.io") { // A missing right says nothing about whether KubeVirt is installed.
				b.recordUnchecked("virtual machines", b.explainAPIError(resource, err))
			}
			return
		}
		for _, m := range stored {
			machines[m.Namespace+"/"+m.Name] = true
		}
	}
	b.records.Machines = machines
}

// servesGroup reports whether the API server may have an API group.
func (r *Reader) servesGroup(ctx context.Context, group string) bool {
	return !apierrors.IsNotFound(r.kube.REST().Get().AbsPath("/apis", group).Do(ctx).Error())
}

// addSubnets adds the subnets and their applications.
func (b *auditBuilder) addSubnets(ctx context.Context, settings *settings) {
	if !settings.subnets.EnableSubnets {
		return
	}
	v, l := settings.newSubnetView(), newAddressRecordsLoader(b.Reader)
	for _, pool := range b.records.Pools {
		v.Pools[pool.Name] = pool.Object
	}
	subnets, err := b.subnets(ctx)
	if v.Subnets, err = byName(subnets), b.explainAPIError("SpiderSubnets", err); err == nil {
		err = l.loadAddressUseAndApplications(ctx, v)
	}
	hasSubnets := slices.ContainsFunc(b.records.Pools, func(p audit.Pool) bool { return p.Object.Labels[application.LabelSubnet] != "" })
	switch {
	case err == nil:
		b.records.Subnets, b.records.Unchecked = v, append(b.records.Unchecked, l.found.Warnings...)
	case hasSubnets || !isForbidden(err):
		b.recordUnchecked("subnets and automatic pools", err)
	}
}

// addPoolsOfNetworks adds which pools the networks name.
func (b *auditBuilder) addPoolsOfNetworks(ctx context.Context, settings *settings) {
	networks, err := b.networks(ctx, "")
	b.recordUnchecked("the pools of networks", b.explainAPIError("NetworkAttachmentDefinitions", err))
	for _, stored := range networks {
		n, _ := forecast.ParseNetwork(stored.Namespace+"/"+stored.Name, stored.Spec.Config) // An invalid network names no pool.
		if !settings.EnableIPv4 {
			n.IPv4 = nil
		}
		if !settings.EnableIPv6 {
			n.IPv6 = nil
		}
		b.records.Networks = append(b.records.Networks, audit.Network{Name: n.Name, IPv4: n.IPv4, IPv6: n.IPv6})
	}
}

// noteUnknownNodes notes the names in the pools' spec.nodeName that no node has. Such a node may be yet to come.
func (b *auditBuilder) noteUnknownNodes(ctx context.Context) {
	var pools []*v2beta1.SpiderIPPool
	for _, pool := range b.records.Pools {
		pools = append(pools, pool.Object)
	}
	if nodes, err := b.nodes(ctx, ""); err == nil {
		b.records.Notes = affinity.UnknownNodeWarnings(pools, nodes)
	}
}
