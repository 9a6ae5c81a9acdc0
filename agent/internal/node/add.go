package node

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/agent"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/lease"
)

// handleCNIAdd answers a CNI ADD. The call chain for a new address is cni.Add, this function,
// [Agent.assign], [lease.Lessee.Acquire], and the journal.
func (a *Agent) handleCNIAdd(ctx context.Context, q *cni.AddRequest) (*cni.AddResult, error) {
	if err := a.heartbeat.checkNodeIsNotReplaced(ctx, a.isFirstNICOfPod(q)); err != nil {
		return nil, err
	}
	if a.replay.isPending() {
		return nil, restore.ErrReplayingJournals
	}
	var pod *selection.Pod // pod stays nil if the pod is not cached but has addresses in the journal.
	if cached, ok := a.pods.CachedWithUID(q.Pod); ok {
		pod = a.decodePod(cached)
		// The check also applies to a pod that already has addresses, because annotations can change.
		if err := a.checkPodMayUseNetwork(pod, q.Interface); err != nil {
			return nil, err
		}
	}
	r := newLeaseRequest(q)
	r.Netns, r.Match = a.netns.netnsFileID(q.Netns), matchIfNetworkUnchanged(q)
	entries, err := a.lessee.Recall(ctx, r) // A pod that already has addresses gets the same ones again.
	if err != nil {
		return nil, err
	}
	if len(entries) == 0 {
		if pod, err = a.getPodAllowedNewAddresses(ctx, q, pod); err != nil {
			return nil, err
		}
		pod.Identity = a.identityByKeptName(ctx, pod)
		x, err := a.newAddition(ctx, q, r, pod)
		if err != nil {
			return nil, err
		}
		entries, err = a.assign(ctx, x)
		if a.reportOutcome(x, entries, err); err != nil {
			return nil, x.withPools(err)
		}
		a.leaseLoop.triggerIfLowOnAddresses(x.Request.Families)
	}
	a.endpoints.EnqueueStartingPod(q.Pod.Namespace, q.Pod.Name)
	a.network.AfterCNIAdd(q)
	return a.buildAddResponse(ctx, q, pod, entries)
}

// decodePod parses a pod's owner and annotations, which determine the addresses that the pod gets.
func (a *Agent) decodePod(pod *corev1.Pod) *selection.Pod {
	return selection.DecodePod(pod, a.config.Identities())
}

// buildAddResponse returns the result of an ADD for the addresses of one interface. pod may be nil.
func (a *Agent) buildAddResponse(ctx context.Context, q *cni.AddRequest, pod *selection.Pod, entries []lease.Entry) (*cni.AddResult, error) {
	result, err := addResultFromJournal(entries)
	if err != nil {
		return nil, err
	}
	if err := a.checkNodeMayTakeGateways(q, result); err != nil {
		return nil, err
	}
	owner := entries[0].Owner
	result.LinkDetection = a.config.EnableLinkDetection
	for i := range result.Addresses {
		address := &result.Addresses[i]
		address.ConflictDetection = a.config.EnableIPConflictDetection
		address.GatewayDetection = a.config.EnableGatewayDetection && address.Gateway.IsValid()
	}
	result.SameSubnet = a.interfacesInSameSubnet(owner, result.Addresses[0].Prefix)
	result.Machine = entries[0].Identity().Holder().Kind == lease.HolderMachine
	if pod == nil {
		return result, nil
	}
	for _, f := range a.features {
		if err := f.Amend(ctx, q, pod, entries, result); err != nil {
			return nil, err
		}
	}
	return result, nil
}

// getPodAllowedNewAddresses returns the pod of a CNI ADD, or an error if the pod must not get new addresses.
// checked is the cached pod if it has already passed [Agent.checkPodMayUseNetwork], and otherwise nil.
func (a *Agent) getPodAllowedNewAddresses(ctx context.Context, q *cni.AddRequest, checked *selection.Pod) (*selection.Pod, error) {
	// These names are stored with each address. Kubernetes limits the profile that names the network of a NIC.
	if err := bounded.Check(max(len(q.Network), len(q.Link)), bounded.NameBytes, "bytes"); err != nil && !dra.IsInterface(q.Interface) {
		return nil, agent.InvalidConfigError(fmt.Errorf("the name of the network or of its link is too long: %w", err))
	}
	// Until the informers have synced, every pool would seem to be missing.
	if err := a.checkReadyToAssign(); errors.Is(err, lease.ErrNotStarted) {
		return nil, err
	}
	current, err := a.pods.ForAdd(ctx, q.Pod)
	if err != nil {
		return nil, err
	}
	if checked != nil && checked.Object == current {
		return checked, nil
	}
	pod := a.decodePod(current)
	return pod, a.checkPodMayUseNetwork(pod, q.Interface)
}

// poolSelectionInput collects what pool selection needs to know about an interface of a pod. Everything comes
// from caches.
func (a *Agent) poolSelectionInput(pod *selection.Pod, q *cni.AddRequest) (selection.Input, error) {
	namespace, err := a.namespaces.get(pod.Object.Namespace)
	if err != nil {
		return selection.Input{}, err
	}
	node := a.ownNode.Cached()
	if node == nil || string(node.UID) != a.node.UID {
		return selection.Input{}, a.heartbeat.nodeReplacedError()
	}
	facts := a.facts()
	facts.Namespace = namespace
	in := facts.Gather(pod, node, &forecast.Attachment{
		Name: q.Interface, Addresses: q.Chosen,
		Network: forecast.Network{
			IPv4: q.DefaultIPv4Pools, IPv6: q.DefaultIPv6Pools, Config: selection.NetworkConfig{Name: q.Network, Link: q.Link, Plugin: q.Plugin, Ranges: q.Ranges},
		},
	})
	in.Master, in.NodeAddresses = masterInterfaceOf(q), a.nodeAddresses // Only the node itself knows these.
	return in, nil
}

// facts returns those facts of a forecast that are the same for all pods.
func (a *Agent) facts() forecast.Facts {
	c := &a.config
	return forecast.Facts{Pools: a.pools, Sources: a.optional.PoolSources, Reservation: a.pools.findReservation, Settings: forecast.Settings{
		EnableIPv4: c.EnableIPv4, EnableIPv6: c.EnableIPv6, ClusterNetwork: c.ClusterNetwork, RoutedNetwork: c.RoutedNetwork,
		InstallNamespace: a.options.Namespace, NoAutomaticPools: !c.Subnets.MakesPools(), PoolChange: c.StatefulSetPoolChange,
	}}
}

// checkPodMayUseNetwork returns an error if the interface is on a network that the pod's namespace may not use.
func (a *Agent) checkPodMayUseNetwork(pod *selection.Pod, ifname string) error {
	in := selection.Input{Pod: pod.Object, Decoded: pod, Interface: ifname, ClusterNetwork: a.config.ClusterNetwork}
	if err := in.CheckNetwork(a.config.SharedNamespaces); err != nil {
		return agent.InvalidConfigError(err)
	}
	return nil
}

// selectPools selects the pools for an interface. If no pool fits, the error is a [cni.Error], unless the pod only
// has to wait for its automatic pool. An interface that keeps its addresses may need no pool for an IP version.
func (x *addition) selectPools() (selection.SelectedPools, error) {
	choose := selection.Select
	if x.Bare.Sticky {
		choose = selection.SelectByVersion
	}
	selected, err := choose(x.In)
	if errors.Is(err, selection.ErrPoolAwaited) {
		return selection.SelectedPools{}, err
	}
	if err != nil {
		return selection.SelectedPools{}, agent.InvalidConfigError(err)
	}
	selected.CleanGateway = selected.CleanGateway || x.CNI.CleanGateway
	return selected, nil
}

// isFirstNICOfPod reports whether a request is for a NIC of a pod of which no NIC has got an address yet.
func (a *Agent) isFirstNICOfPod(q *cni.AddRequest) bool {
	return dra.IsInterface(q.Interface) && !dra.HasAnsweredNIC(a.lessee.OfPod(q.Pod.UID))
}
