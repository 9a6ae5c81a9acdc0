package fence

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

var errPodAddressesUnknown = errors.New("a pod is still bound to the node that is gone and its addresses are not known: " +
	"delete the pod if the node will not come back")

// goneNodePodAddresses collects the addresses that may still be used by the pods of a node that is gone.
type goneNodePodAddresses struct {
	cluster         lease.Cluster
	namespaceMayUse NamespaceMayUseFunc
	// leased lists the node's addresses. goneSince is when the node was first seen gone.
	leased    []netip.Addr
	goneSince time.Time
	// pinnedTo has the holders of these addresses' pins.
	pinnedTo map[netip.Addr]lease.Holder
	// successor is a newer Node that has the name of the node that is gone, or nil. outOfService is set if
	// the original Node still exists and is tainted as out of service.
	successor    *corev1.Node
	outOfService bool

	used addressesUsedByPods
	// pins keeps the addresses of pods without a sandbox for these pods, once the lease has ended.
	pins []lease.PinRequest
	// unknownErr names a pod whose addresses are unknown, or is nil. That pod may use any address that its
	// namespace is allowed to use.
	unknownErr error
}

func (f *Fencer) newGoneNodePodAddresses(lessee lease.Node, since time.Time, blocks []lease.Block) *goneNodePodAddresses {
	b := &goneNodePodAddresses{cluster: f.Cluster, goneSince: since, pinnedTo: map[netip.Addr]lease.Holder{}, used: addressesUsedByPods{}}
	b.namespaceMayUse = func(context.Context, string, netip.Addr) (bool, error) { return true, nil }
	if f.Access != nil {
		b.namespaceMayUse = f.Access()
	}
	for _, block := range blocks {
		for offset := range block.LeasedTo(lessee.UID).Offsets() {
			pin, _ := block.PinAt(block.Addr(offset))
			b.leased, b.pinnedTo[block.Addr(offset)] = append(b.leased, block.Addr(offset)), pin.Holder()
		}
	}
	return b
}

// unknownAddressesBlockAllLeases reports whether all of the node's addresses must stay leased. That is the
// case if a pod with unknown addresses may use any of them.
func (b *goneNodePodAddresses) unknownAddressesBlockAllLeases() bool {
	unused := func(addr netip.Addr) bool { _, held := b.used[addr]; return !held }
	return b.unknownErr != nil && !slices.ContainsFunc(b.leased, unused)
}

// addPod records the addresses that a pod of a node that is gone may still use.
//
// A running pod may use the old node's addresses even if it was bound to a newer Node of the same name. The
// reason is that an agent may not notice at once that its Node was replaced. It serves the new Node's pods
// for up to half of [Fencer.HoldDown]. The kubelet reports within seconds that a pod has a sandbox (some
// kubelets before Kubernetes 1.37 do so only after the images are pulled).
//
// A pod that does not run uses no address, and may be waiting for the very addresses that are about to be
// freed. One example is a pod that was created after the node had gone, and that no kubelet has reported
// during HoldDown. Another is a pod that has lost its sandbox or was rejected, although its status and
// SpiderEndpoint still list the addresses of its last sandbox. Such a pod gets pins in place of the lease.
func (b *goneNodePodAddresses) addPod(ctx context.Context, pod *corev1.Pod) error {
	if !cluster.MayHaveAddresses(pod) || hasOnlyFinalizersLeft(pod) {
		return nil
	}
	e, err := b.endpointOf(ctx, pod)
	if err != nil {
		return err
	}
	if len(pod.Spec.ResourceClaims) > 0 {
		// DRANET reuses the addresses of its NICs for the pod's next sandbox without asking Holdfast again.
		for _, a := range e.Addresses {
			if dra.IsInterface(a.Interface) {
				b.used[a.Addr] = lease.Identity{}
			}
		}
	}
	if b.hasNoSandbox(pod) {
		b.requestPins(pod, &e)
		return nil
	}
	interfaces, others := b.addEndpointAndStatusAddresses(pod, &e)
	mayHaveSandbox := cluster.HadSandbox(pod) || !b.outOfService
	requested, err := selection.Interfaces(pod)
	allAreKnown := err == nil && interfaces >= len(requested) && !cluster.ReportsTooManyAddresses(pod)
	if !allAreKnown && mayHaveSandbox {
		others, b.unknownErr = b.leased, fmt.Errorf("pod %s/%s: %w", pod.Namespace, pod.Name, errPodAddressesUnknown)
	}
	for _, addr := range others {
		open, err := b.namespaceMayUse(ctx, pod.Namespace, addr)
		if err != nil {
			return err
		}
		if open {
			b.used[addr] = lease.Identity{}
		}
	}
	return nil
}

// hasNoSandbox reports whether a pod's status says that it has no sandbox, and is recent enough to be believed.
func (b *goneNodePodAddresses) hasNoSandbox(pod *corev1.Pod) bool {
	if since, lost := cluster.NeedsNewSandbox(pod); lost && isConfirmedByReplacementNode(b.successor, since) {
		return true
	}
	statusIsCurrent := isConfirmedByReplacementNode(b.successor, bindTime(pod)) || pod.CreationTimestamp.After(b.goneSince)
	return !cluster.HadSandbox(pod) && statusIsCurrent
}

// requestPins keeps the addresses in the endpoint of a stateless pod from other pods. An agent that cannot read its
// Node answers the pod's next sandbox with them. The agent of a newer Node can take them over for the pod. If the
// endpoint was never written, nothing keeps them.
func (b *goneNodePodAddresses) requestPins(pod *corev1.Pod, e *lease.Endpoint) {
	if e.Sticky {
		return
	}
	for _, a := range e.Addresses {
		h := lease.Holder{Kind: lease.HolderPod, Namespace: pod.Namespace, Name: pod.Name, Interface: a.Interface}
		b.pins = append(b.pins, lease.PinRequest{Addr: a.Addr, Holder: h, Rank: lease.RankUsed, PodUID: e.PodUID})
	}
}

// hasOnlyFinalizersLeft reports whether a deleted pod remains only because of finalizers. Either its kubelet
// has stopped it, or it was force-deleted, like all pods of a node that is gone. A tenant can set finalizers,
// so they must not keep a lease alive.
func hasOnlyFinalizersLeft(pod *corev1.Pod) bool {
	grace := pod.DeletionGracePeriodSeconds
	return pod.DeletionTimestamp != nil && grace != nil && *grace == 0 && len(pod.Finalizers) > 0
}

// endpointOf returns the SpiderEndpoint that an agent has written for this very pod, or the zero value. It has the
// name of the pod, or of the pod's virtual machine.
func (b *goneNodePodAddresses) endpointOf(ctx context.Context, pod *corev1.Pod) (lease.Endpoint, error) {
	names := []string{pod.Name}
	if machine, ok := identity.VirtualMachineNameOf(pod); ok {
		names = append(names, machine)
	}
	for _, name := range names {
		e, err := b.cluster.Endpoint(ctx, pod.Namespace, name)
		if cluster.IgnoreNotFound(err) != nil {
			return lease.Endpoint{}, fmt.Errorf("read endpoint %s/%s: %w", pod.Namespace, name, err)
		}
		if err == nil && e.PodUID == string(pod.UID) {
			return e, nil
		}
	}
	return lease.Endpoint{}, nil
}

// kubeletReportDelay is how long a Node must have been ready before its kubelet is assumed to have reported
// the state of every pod.
const kubeletReportDelay = time.Minute

// isConfirmedByReplacementNode reports whether a pod condition that began at since is still reliable after the
// pod's Node was replaced. successor is the new Node of the same name, or nil. The condition is reliable if
// it is no older than successor. It is also reliable if the new kubelet has been ready long enough to check
// every pod bound to its Node. A kubelet either stops such a pod or reports its state.
func isConfirmedByReplacementNode(successor *corev1.Node, since metav1.Time) bool {
	if successor == nil {
		return false
	}
	if !since.Before(&successor.CreationTimestamp) {
		return true
	}
	for _, c := range successor.Status.Conditions {
		if c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue { // The kubelet's clock sets both times.
			return c.LastHeartbeatTime.Sub(c.LastTransitionTime.Time) >= kubeletReportDelay
		}
	}
	return false
}

// addEndpointAndStatusAddresses adds the addresses in the pod's SpiderEndpoint and status to used. unverified
// lists the addresses that appear only in Multus' network-status annotation, which a tenant can write
// (multi-network specification 1.3, section 5). interfaces counts those of the endpoint together with the
// first one, which the status has, or those of the annotation if it lists more.
//
// An address that is pinned to this single pod needs no lease, because the pin lasts while the pod has it. After a
// restore of etcd, a newer Node of the same name may wait for that lease. A pinned address in the endpoint stays leased
// even if the pod lacks its network, because only a tenant's annotation says so.
func (b *goneNodePodAddresses) addEndpointAndStatusAddresses(pod *corev1.Pod, e *lease.Endpoint) (interfaces int, unverified []netip.Addr) {
	records := holder.ClusterObjects{Pods: []holder.Pod{holder.PodOnUnreachableNode(pod)}, Endpoints: []*holder.Endpoint{holder.EndpointFromRecord(*e)}}
	names := map[string]bool{}
	if len(pod.Status.PodIPs) > 0 {
		names[cluster.FirstInterface] = true
	}
	for _, a := range e.Addresses {
		if !dra.IsInterface(a.Interface) {
			names[a.Interface] = true
		}
	}
	for addr, evidence := range holder.Find(records, holder.PolicyForPodAddressesInUse()).Holders() {
		_, known := b.used[addr]
		switch pin := b.pinnedTo[addr]; {
		case pin.Kind == lease.HolderPod && pin.Namespace == pod.Namespace && pin.Name == pod.Name:
		case evidence.Unverified:
			unverified = append(unverified, addr)
		case evidence.InStatus || !evidence.Holder.OutlivesPod():
			b.used[addr] = lease.Identity{}
		case !known:
			b.used[addr] = evidence.Holder.Identity()
		}
	}
	return max(len(names), len(cluster.NetworkStatus(pod))), unverified
}

// bindTime returns when the pod was bound to its node. The API server records that time when it binds the
// pod. For a pod that was created with spec.nodeName, the kubelet records it by its own clock.
func bindTime(pod *corev1.Pod) metav1.Time {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Status == corev1.ConditionTrue && !c.LastTransitionTime.IsZero() {
			return c.LastTransitionTime
		}
	}
	return pod.CreationTimestamp
}
