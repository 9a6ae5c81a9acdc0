package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// handleCNIAdd answers a CNI ADD. The call chain for a new address is cni.Add, this function,
// [Agent.assign], [Agent.playRound], [lessee.Round.Acquire], and the journal.
func (a *Agent) handleCNIAdd(ctx context.Context, q *cni.AddRequest) (*cni.AddResult, error) {
	if q.ContainerID == "" { // A request without a sandbox would count as an early round.
		return nil, agentapi.InvalidConfigError(errors.New("the ADD names no container"))
	}
	isFirstNICOfPod := dra.IsInterface(q.Interface) && !dra.HasAnsweredNIC(a.lessee.OfPod(q.Pod.UID))
	if err := a.heartbeat.checkNodeIsNotReplaced(ctx, isFirstNICOfPod); err != nil {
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
	r.Netns = a.netns.netnsFileID(q.Netns)
	entries, err := a.lessee.Recall(ctx, r, unfitAddresses(q, a.lessee.OfPod(q.Pod.UID))) // A pod that already has addresses gets the same ones again.
	if err != nil {
		return nil, err
	}
	// Only the pod shows whether a predecessor still uses the address on purpose, or another host may have it.
	if len(entries) == 0 || pod == nil && entries[0].Traits().SharesAddresses {
		if pod, err = a.getPodAllowedNewAddresses(ctx, q, pod); err != nil {
			return nil, err
		}
	}
	if len(entries) == 0 {
		pod.Identity = a.identityByKeptName(ctx, pod)
		x, err := a.newAddition(ctx, q, r, pod)
		if err != nil {
			return nil, err
		}
		entries, err = a.assign(ctx, x)
		if a.reportOutcome(x, entries, err); err != nil {
			return nil, withPools(err, x.decision.Pools())
		}
		a.leaseLoop.triggerIfLowOnAddresses(x.decision.Plan.Families)
	}
	a.withdrawer.makeWayFor(ctx, entries)
	a.endpoints.EnqueueStartingPod(q.Pod.Namespace, q.Pod.Name)
	a.network.AfterCNIAdd(q)
	for _, f := range a.features {
		if err := f.Admit(ctx, q, pod, entries); err != nil {
			return nil, err
		}
	}
	return a.buildAddResponse(ctx, q, pod, entries)
}

func (a *Agent) decodePod(pod *corev1.Pod) *selection.Pod {
	return selection.DecodePod(pod, a.config.Identities())
}

// buildAddResponse returns the result of an ADD for the addresses of one interface. pod may be nil.
func (a *Agent) buildAddResponse(ctx context.Context, q *cni.AddRequest, pod *selection.Pod, entries []lessee.Entry) (*cni.AddResult, error) {
	result := &cni.AddResult{LinkDetection: a.config.EnableLinkDetection}
	for _, e := range entries {
		if !e.PoolKnown() {
			return nil, fmt.Errorf("the pool of %s is unknown since the journal was lost: delete the pod to get a new address", e.Addr)
		}
		d, err := cluster.DecodeAddressConfig(e.Detail)
		if err != nil {
			return nil, fmt.Errorf("journal entry of %s: %w", e.Addr, err)
		}
		result.Addresses = append(result.Addresses, cni.Address{
			Prefix: d.Prefix, Gateway: d.Gateway, Pool: d.Pool,
			Probe: a.probeFor(&e), Needed: !e.Replaceable(),
			GatewayDetection: a.config.EnableGatewayDetection && d.Gateway.IsValid(),
		})
		result.Routes = append(result.Routes, cniRoutesOfAddress(d)...)
	}
	if err := a.checkNodeMayTakeGateways(q, result); err != nil {
		return nil, err
	}
	result.SameSubnet = a.interfacesInSameSubnet(entries[0].Owner, result.Addresses[0].Prefix)
	result.KeepForwarding = a.keepsForwarding(q, pod)
	if sc := a.effectiveCoordinator(); sc != nil {
		result.MACPrefix = sc.Spec.PodMACPrefix
	}
	if pod == nil {
		return result, nil
	}
	for _, f := range a.features {
		handling, err := f.Handle(ctx, q, pod, entries)
		if err != nil {
			return nil, err
		}
		if result.Machine = result.Machine || handling.ForGuest; handling.InUseElsewhere {
			result.SkipProbes()
		}
	}
	return result, nil
}

// getPodAllowedNewAddresses returns the pod of a CNI ADD, or an error if the pod must not get new addresses.
// checked is the cached pod if it has already passed [Agent.checkPodMayUseNetwork], and otherwise nil.
func (a *Agent) getPodAllowedNewAddresses(ctx context.Context, q *cni.AddRequest, checked *selection.Pod) (*selection.Pod, error) {
	// These names are stored with each address. Kubernetes limits the profile that names the network of a NIC.
	if err := bounded.Check(max(len(q.Network), len(q.Link)), bounded.NameBytes, "bytes"); err != nil && !dra.IsInterface(q.Interface) {
		return nil, agentapi.InvalidConfigError(fmt.Errorf("the name of the network or of its link is too long: %w", err))
	}
	// Until the informers have synced, every pool would seem to be missing.
	if err := a.checkReadyToAssign(); errors.Is(err, lessee.ErrNotStarted) {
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

// keptNameTimeout is how long a pod without an owner waits to learn whether its name keeps addresses. It may be a
// stateless pod, and these start while the API server is down.
const keptNameTimeout = time.Second

// identityByKeptName returns the identity of a pod. A pod that has got a kept address keeps its further ones too, whatever
// has become of its owner. A pod that a StatefulSet could adopt, and whose object does not say that it was one's, keeps
// addresses if its name does already. No other pod costs a request.
func (a *Agent) identityByKeptName(ctx context.Context, pod *selection.Pod) identity.Identity {
	id, rules := a.identityByKeptAddress(pod), a.config.Identities()
	if id.Sticky || !rules.KeepsAddressesIfNameDoes(pod.Object) {
		return id
	}
	ctx, cancel := context.WithTimeout(ctx, keptNameTimeout)
	defer cancel()
	if e, err := a.endpointView.Endpoint(ctx, pod.Object.Namespace, id.Name); err == nil && len(e.Addresses) > 0 && identity.OfEndpoint(&e, "").Kind == id.Kind {
		id.Sticky, id.EndsWith = e.Sticky, e.EndsWith
	}
	return id
}

// identityByKeptAddress returns the identity to which an ADD of the pod has had an address pinned, or else the one
// that the pod's object shows.
func (a *Agent) identityByKeptAddress(pod *selection.Pod) identity.Identity {
	id := pod.Identity
	for _, e := range a.lessee.OfPod(pod.UID) {
		if !e.Sticky || !e.InUse() || e.Namespace != pod.Object.Namespace {
			continue
		}
		if e.Kind != id.Kind {
			id.EndsWith = e.EndsWith
		}
		id.Name, id.Kind, id.Pod, id.Sticky = e.Pod, e.Kind, e.Bearer, true
		break
	}
	return id
}

// poolSelectionInput collects what pool selection needs to know about an interface of a pod. Everything comes
// from caches.
func (a *Agent) poolSelectionInput(pod *selection.Pod, q *cni.AddRequest) (selection.Input, error) {
	namespace, ok := a.namespaces.Get(pod.Object.Namespace)
	if !ok {
		return selection.Input{}, fmt.Errorf("the agent's watch does not show namespace %s yet", pod.Object.Namespace)
	}
	node := a.ownNode.Cached()
	if node == nil || string(node.UID) != a.node.UID {
		return selection.Input{}, a.heartbeat.nodeReplacedError()
	}
	c := &a.config
	facts := forecast.Facts{Namespace: namespace, Pools: a.pools, Sources: a.optional.PoolSources, Reservation: a.pools.findReservation}
	facts.Settings = forecast.Settings{
		EnableIPv4: c.EnableIPv4, EnableIPv6: c.EnableIPv6, ClusterNetwork: c.ClusterNetwork, RoutedNetwork: c.RoutedNetwork,
		InstallNamespace: a.options.Namespace, NoAutomaticPools: !c.Subnets.MakesPools(), PoolChange: c.StatefulSetPoolChange,
	}
	in := facts.Gather(pod, node, &forecast.Attachment{
		Name: q.Interface, Addresses: q.Chosen,
		Network: forecast.Network{
			IPv4: q.DefaultIPv4Pools, IPv6: q.DefaultIPv6Pools, Config: selection.NetworkConfig{Name: q.Network, Link: q.Link, Plugin: q.Plugin, Ranges: q.Ranges},
		},
	})
	// Only the node itself knows its addresses, and those of the master.
	in.Master, in.NodeAddresses = (*selection.ParentInterface)(q.Master), a.nodeAddresses
	return in, nil
}

// checkPodMayUseNetwork returns an error if the interface is on a network that the pod's namespace may not use.
func (a *Agent) checkPodMayUseNetwork(pod *selection.Pod, ifname string) error {
	in := selection.Input{Pod: pod.Object, Decoded: pod, Interface: ifname, ClusterNetwork: a.config.ClusterNetwork}
	if err := in.CheckNetwork(a.config.SharedNamespaces); err != nil {
		return agentapi.InvalidConfigError(err)
	}
	return nil
}
