package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/bounded"
	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// handleCNIAdd answers a CNI ADD. The call chain for a new address is cni.Add, this function,
// [Agent.assign], [lease.Lessee.Acquire], and the journal.
func (a *Agent) handleCNIAdd(ctx context.Context, q *cni.AddRequest) (*cni.AddResult, error) {
	if a.isNodeReplaced(ctx) {
		return nil, a.nodeReplacedError()
	}
	if a.isJournalReplayPending() {
		return nil, restore.ErrReplayingJournals
	}
	var pod *selection.Pod // pod stays nil if the pod is not cached but has addresses in the journal.
	if cached, ok := a.pods.cachedWithUID(q.Pod); ok {
		pod = a.decodePod(cached)
		// The check also applies to a pod that already has addresses, because annotations can change.
		if err := a.checkPodMayUseNetwork(pod, q.Interface); err != nil {
			return nil, err
		}
	}
	r := newLeaseRequest(q)
	r.Netns, r.Match = a.netns.netnsFileID(q.Netns), networkOf(q).matchAddressIfNetworkUnchanged
	entries, err := a.lessee.Recall(ctx, r) // A pod that already has addresses gets the same ones again.
	if err != nil {
		return nil, err
	}
	if len(entries) == 0 {
		if pod, err = a.getPodAllowedNewAddresses(ctx, q, pod); err != nil {
			return nil, err
		}
		in, err := a.poolSelectionInput(ctx, pod, q)
		if err != nil {
			return nil, err
		}
		entries, err = a.assignOnceThereIsAPool(ctx, q, withAddressOwnerFromPod(r, pod), &in)
		a.ipamClaims.recordAddResult(pod, q.Interface, err)
		if err != nil {
			return nil, err
		}
		a.warnIfKeptAddressesReserved(pod.Object, entries)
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
	owner := entries[0].Owner
	a.setProbesInResult(pod, entries, result)
	result.SameSubnet = a.interfacesInSameSubnet(owner, result.Addresses[0].Prefix)
	result.Machine = entries[0].Identity().Holder().Kind == lease.HolderMachine
	if pod != nil {
		if result.Machine, err = a.isInterfacePassedToMachine(ctx, pod, q); err != nil {
			return nil, err
		}
	}
	return result, nil
}

// setProbesInResult sets which probes (link, IP conflict, gateway) the plugin runs before it configures the pod's
// addresses. An interface that a migrating guest already uses gets no address probes: they would find the guest
// itself, or draw its traffic to this node. pod may be nil.
func (a *Agent) setProbesInResult(pod *selection.Pod, entries []lease.Entry, result *cni.AddResult) {
	probes := pod == nil || !a.mayGuestUseAddressesElsewhere(pod, entries)
	result.LinkDetection = a.config.EnableLinkDetection
	for i := range result.Addresses {
		address := &result.Addresses[i]
		address.ConflictDetection = probes && a.config.EnableIPConflictDetection
		address.GatewayDetection = probes && a.config.EnableGatewayDetection && address.Gateway.IsValid()
	}
}

// getPodAllowedNewAddresses returns the pod of a CNI ADD, or an error if the pod must not get new addresses.
// checked is the cached pod if it has already passed [Agent.checkPodMayUseNetwork], and otherwise nil.
func (a *Agent) getPodAllowedNewAddresses(ctx context.Context, q *cni.AddRequest, checked *selection.Pod) (*selection.Pod, error) {
	// These names are stored with each address. Kubernetes limits the profile that names the network of a NIC.
	if err := bounded.Check(max(len(q.Network), len(q.Link)), bounded.NameBytes, "bytes"); err != nil && !dranet.IsDRAInterfaceName(q.Interface) {
		return nil, invalidConfigError(fmt.Errorf("the name of the network or of its link is too long: %w", err))
	}
	// Until the informers have synced, every pool would seem to be missing.
	if err := a.checkReadyToAssign(); errors.Is(err, lease.ErrNotStarted) {
		return nil, err
	}
	current, err := a.pods.getPodForCNIAdd(ctx, q.Pod)
	if err != nil {
		return nil, err
	}
	if checked != nil && checked.Object == current {
		return checked, nil
	}
	pod := a.decodePod(current)
	return pod, a.checkPodMayUseNetwork(pod, q.Interface)
}

// assign selects pools for an interface of a pod and gets addresses from them, waiting for free ones if
// necessary.
func (a *Agent) assign(ctx context.Context, q *cni.AddRequest, r lease.Request, in *selection.Input, attempt renumberAttempt) ([]lease.Entry, error) {
	outcome := assignmentOutcome{pod: in.Pod, lostByMove: lossReasonByAddress{}}
	r.Fits = a.addressFitsThisNodeFunc(in, outcome.lostByMove)
	setStaticAddresses(&r, in)

	selected, poolsErr := a.selectPoolsForRequest(&r, in, q)
	outcome.selected = selected
	outcome.lostWithNetwork = a.addNetworkMatcherToRequest(&r, networkOf(q), in, &selected)
	if err := a.refuseGuestWithUnknownAddress(ctx, q, in.Decoded, &selected); err != nil {
		return nil, cmp.Or(poolsErr, err)
	}
	if poolsErr != nil && attempt.mayFallBack() {
		return nil, poolsErr
	}
	attempt.applyTo(&r)
	if poolsErr != nil {
		return a.resumeAddressesWithoutPools(ctx, r, poolsErr)
	}

	entries, err := a.acquireEarlierAddresses(ctx, r, in.Pod, func(r lease.Request) ([]lease.Entry, error) {
		return a.acquireAddressesAfterSurvey(ctx, r, selected, attempt.mayFallBack())
	})
	if err != nil {
		return nil, a.explainAssignmentFailure(ctx, err, in.Decoded, selected)
	}

	outcome.addresses = entries
	a.leaseLoop.triggerIfLowOnAddresses(r.Families)
	a.recordPodWarningEvents(&outcome)
	return entries, nil
}

// selectPoolsForRequest selects the pools for an interface, and adds them to the request together with the
// pod's routes for that interface. The selection is the zero value if no pool fits.
func (a *Agent) selectPoolsForRequest(r *lease.Request, in *selection.Input, q *cni.AddRequest) (selection.SelectedPools, error) {
	selected, err := a.selectPools(in, q)
	if err != nil {
		return selected, err
	}
	forInterface := selected
	if forInterface.Routes, err = a.routesForInterface(r.Owner, selected.Routes); err != nil {
		return selected, err
	}
	// An address that the pod keeps gets the current gateway and routes, whichever pool it is from.
	r.Renew = func(addr netip.Addr, stored json.RawMessage) json.RawMessage {
		return a.pools.refreshGatewayAndRoutes(addr, stored, forInterface)
	}
	if r.Families, err = a.demand.poolsByFamily(forInterface); err != nil {
		return selected, err
	}
	return selected, refuseReservedStaticAddresses(selected.Chosen, r.Families)
}

// addNetworkMatcherToRequest prepares the request of a pod with pinned addresses: it adds the function that
// decides which of those addresses belong to the interface's network. The returned map is empty at first.
// While the request is served, the map collects the addresses that the interface loses because its network
// has changed.
func (a *Agent) addNetworkMatcherToRequest(r *lease.Request, n podNetwork, in *selection.Input, selected *selection.SelectedPools) lossReasonByAddress {
	if !r.Sticky {
		r.Match = nil
		return nil
	}
	m := a.newKeptAddressMatcher(n, in, selected)
	r.Match = func(k lease.Kept) lease.Match {
		k.Interface = in.Decoded.InterfaceNameAfterMigration(k.Interface)
		return m.rateAddressForInterface(k)
	}
	n.storeWithRequestedAddresses(r)
	return m.lostWithNetwork
}

// resumeAddressesWithoutPools serves an interface whose pools are disabled, deleted or misspelled. A pod with
// pinned addresses gets these addresses again. Any other pod gets the error poolsErr.
func (a *Agent) resumeAddressesWithoutPools(ctx context.Context, r lease.Request, poolsErr error) ([]lease.Entry, error) {
	if !r.Sticky {
		return nil, poolsErr
	}
	entries, err := a.lessee.Resume(ctx, r)
	if err == nil && len(entries) == 0 {
		return nil, poolsErr
	}
	return entries, err
}

// poolSelectionInput collects what pool selection needs to know about an interface of a pod. Everything comes
// from caches, except that an IPAMClaim is fetched.
func (a *Agent) poolSelectionInput(ctx context.Context, pod *selection.Pod, q *cni.AddRequest) (selection.Input, error) {
	namespace, err := a.namespaces.get(pod.Object.Namespace)
	if err != nil {
		return selection.Input{}, err
	}
	node := a.ownNode.cached()
	if node == nil || string(node.UID) != a.node.UID {
		return selection.Input{}, a.nodeReplacedError()
	}
	ipamClaim, err := a.ipamClaimOf(ctx, pod, q)
	return selection.Input{
		Pod: pod.Object, Decoded: pod, Namespace: namespace, Node: node, Interface: q.Interface,
		Pools:       a.pools,
		DefaultIPv4: q.DefaultIPv4Pools, DefaultIPv6: q.DefaultIPv6Pools,
		EnableIPv4: a.config.EnableIPv4, EnableIPv6: a.config.EnableIPv6,
		ClusterNetwork: a.config.ClusterNetwork, InstallNamespace: a.options.Namespace, NoAutomaticPools: !a.config.Subnets.MakesPools(),
		Master: masterInterfaceOf(q), Addresses: q.Chosen, IPAMClaim: ipamClaim, Profile: dranet.RequestedPoolNames(q),
	}, err
}

// checkPodMayUseNetwork returns an error if the interface is on a network that the pod's namespace may not use.
func (a *Agent) checkPodMayUseNetwork(pod *selection.Pod, ifname string) error {
	in := selection.Input{Pod: pod.Object, Decoded: pod, Interface: ifname, ClusterNetwork: a.config.ClusterNetwork}
	if err := in.CheckNetwork(a.config.SharedNamespaces); err != nil {
		return invalidConfigError(err)
	}
	return nil
}

// selectPools selects the pools for an interface of a pod. If no pool fits, the error is a [cni.Error], unless
// the pod only has to wait for its automatic pool.
func (a *Agent) selectPools(in *selection.Input, q *cni.AddRequest) (selection.SelectedPools, error) {
	selected, err := selection.Select(*in)
	if _, isAwaited := errors.AsType[*selection.AwaitedPoolError](err); isAwaited {
		return selection.SelectedPools{}, err
	}
	if err != nil {
		return selection.SelectedPools{}, invalidConfigError(err)
	}
	selected.CleanGateway = selected.CleanGateway || q.CleanGateway
	return selected, nil
}
