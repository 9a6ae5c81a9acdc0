package node

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v4"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// exhaustedWait is how long an ADD waits for a free address before it fails and the runtime retries. It
	// is well below the plugin's timeout ([cni.AddTimeout]), and several times what a released address needs
	// to cool down, be yielded by its node, and be claimed by this node.
	exhaustedWait = 20 * time.Second
	// The mean pause between two attempts to get an address grows from firstAcquirePause to maxAcquirePause.
	// A freed address cuts a pause short, but not below a tenth of its length. The pauses are random, so that
	// waiting pods do not all retry at once.
	firstAcquirePause = 250 * time.Millisecond
	maxAcquirePause   = time.Second
)

// add answers a CNI ADD. The call chain for a new address is cni.Add, this function, [lease.Lessee.Acquire],
// and the journal.
func (a *Agent) add(ctx context.Context, q *cni.AddRequest) (*cni.AddResult, error) {
	if a.isNodeReplaced(ctx) {
		return nil, a.nodeReplacedError()
	}
	if a.isReplayPending() {
		return nil, restore.ErrReplaying
	}
	pod, ok := a.pods.cachedWithUID(q.Pod)
	if ok { // The check also applies to a pod that already has addresses, because annotations can change.
		if err := a.checkNetwork(pod, q.Interface); err != nil {
			return nil, err
		}
	}
	r := newRequest(q)
	r.Netns, r.Match = a.netns.locate(q.Netns), networkOf(q).matchIfUnchanged
	entries, err := a.lessee.Recall(ctx, r) // A pod that already has addresses gets the same ones again.
	if err != nil {
		return nil, err
	}
	if len(entries) == 0 {
		if pod, err = a.admitPod(ctx, q, pod); err != nil {
			return nil, err
		}
		in, err := a.selectionInput(ctx, pod, q)
		if err != nil {
			return nil, err
		}
		entries, err = a.assign(ctx, q, a.withIdentity(r, pod), in)
		if a.ipamClaims.recordAddResult(pod, q.Interface, err); err != nil {
			return nil, err
		}
	}
	a.endpoints.EnqueueStarted(q.Pod.Namespace, q.Pod.Name)
	a.network.Added(q)
	result, err := addResult(entries)
	if err != nil {
		return nil, err
	}
	a.setDetection(pod, result)
	result.SameSubnet = a.interfacesInSameSubnet(entries[0].Owner, result.Addresses[0].Prefix)
	if pod != nil {
		result.Machine = selection.ForMachine(pod, q.Interface)
	} else {
		result.Machine = entries[0].Kind == identity.KindMachine
	}
	return result, nil
}

// setDetection sets which probes (link, IP conflict, gateway) the plugin runs before it configures the pod's
// addresses. The target pod of a live migration gets no address probes: they would find the virtual machine
// itself, or draw its traffic to this node. pod may be nil.
func (a *Agent) setDetection(pod *corev1.Pod, result *cni.AddResult) {
	probes := pod == nil || !identity.IsMigrationTarget(pod)
	result.LinkDetection = a.config.EnableLinkDetection
	for i := range result.Addresses {
		address := &result.Addresses[i]
		address.ConflictDetection = probes && a.config.EnableIPConflictDetection
		address.GatewayDetection = probes && a.config.EnableGatewayDetection && address.Gateway.IsValid()
	}
}

// admitPod returns the pod of an ADD, or an error if the pod must not get new addresses. checked is the pod
// object that has already passed checkNetwork, if any.
func (a *Agent) admitPod(ctx context.Context, q *cni.AddRequest, checked *corev1.Pod) (*corev1.Pod, error) {
	// Until the informers have synced, every pool would seem to be missing.
	if err := a.checkReady(); errors.Is(err, lease.ErrNotStarted) {
		return nil, err
	}
	pod, err := a.pods.getForAdd(ctx, q.Pod)
	if err == nil && pod != checked {
		err = a.checkNetwork(pod, q.Interface)
	}
	return pod, err
}

// assign selects pools for an interface of a pod and gets addresses from them, waiting for free ones if
// necessary. If no pool can be selected (disabled, deleted, misspelled in an annotation), a StatefulSet's pod
// keeps its current addresses.
func (a *Agent) assign(ctx context.Context, q *cni.AddRequest, r lease.Request, in selection.Input) ([]lease.Entry, error) {
	pod, left := in.Pod, lostAddresses{}
	r.Fits = a.fitsFunc(&r, in, left)
	setStaticAddresses(&r, in)
	selected, err := a.selectPools(in, q)
	var refused *cni.Error
	if err != nil && !errors.As(err, &refused) {
		return nil, err // The error is temporary, and not about the pools.
	}
	if err == nil {
		r.Families, r.Renew, err = a.poolsAndRenewFunc(r.Owner, selected)
	}
	if err == nil {
		err = refuseReserved(selected.Chosen, r.Families)
	}
	var lostWithNetwork lostAddresses
	if r.Match = nil; r.Sticky {
		m := a.newMatcher(networkOf(q), &in, &selected)
		r.Match, lostWithNetwork = m.match, m.lostWithNetwork
		m.network.recordInRequest(&r)
	}
	if err == nil {
		var entries []lease.Entry
		err := a.surveys.retryAfterSurvey(ctx, &r, selected, func() (err error) {
			entries, err = a.acquire(ctx, r)
			return err
		})
		if errors.Is(err, lease.ErrInvalid) {
			return nil, invalidConfigError(err)
		}
		if err != nil {
			return entries, a.explainTakenAddress(ctx, a.explainExhaustion(err, pod, selected), pod, selected)
		}
		a.leaseLoop.triggerIfLow(r.Families)
		a.recordNotices(&assignment{pod: pod, selected: selected, addresses: entries, lostByMove: left, lostWithNetwork: lostWithNetwork})
		return entries, nil
	}
	if r.Sticky {
		entries, resumeErr := a.lessee.Resume(ctx, r)
		if len(entries) > 0 || resumeErr != nil {
			return entries, resumeErr
		}
	}
	return nil, err
}

// selectionInput collects what pool selection needs to know about an interface of a pod. Everything comes
// from caches, except that an IPAMClaim may have to be fetched.
func (a *Agent) selectionInput(ctx context.Context, pod *corev1.Pod, q *cni.AddRequest) (selection.Input, error) {
	namespace, err := a.namespaces.get(pod.Namespace)
	if err != nil {
		return selection.Input{}, err
	}
	node := a.ownNode.cached()
	if node == nil || string(node.UID) != a.node.UID {
		return selection.Input{}, a.nodeReplacedError()
	}
	ipamClaim, err := a.ipamClaimOf(ctx, pod, q)
	return selection.Input{
		Pod: pod, Namespace: namespace, Node: node, Interface: q.Interface,
		Pools:       a.pools,
		DefaultIPv4: q.DefaultIPv4Pools, DefaultIPv6: q.DefaultIPv6Pools,
		EnableIPv4: a.config.EnableIPv4, EnableIPv6: a.config.EnableIPv6,
		ClusterNetwork: a.config.ClusterNetwork, InstallNamespace: a.options.Namespace,
		Master: masterOf(q), Addresses: q.Chosen, IPAMClaim: ipamClaim, Profile: dranet.ProfileOf(q),
	}, err
}

// checkNetwork returns an error if the interface is on a network that the pod's namespace may not use.
func (a *Agent) checkNetwork(pod *corev1.Pod, ifname string) error {
	in := selection.Input{Pod: pod, Interface: ifname, ClusterNetwork: a.config.ClusterNetwork}
	if err := in.CheckNetwork(a.config.SharedNamespaces); err != nil {
		return invalidConfigError(err)
	}
	return nil
}

// selectPools selects the pools for an interface of a pod. If no pool fits, the error is a [cni.Error].
func (a *Agent) selectPools(in selection.Input, q *cni.AddRequest) (selection.Selection, error) {
	selected, err := selection.Select(in)
	if err != nil {
		return selection.Selection{}, invalidConfigError(err)
	}
	selected.CleanGateway = selected.CleanGateway || q.CleanGateway
	return selected, nil
}

// poolsAndRenewFunc returns the selected pools by IP family, including the pod's routes that belong to this
// interface. It also returns the function for [lease.Request.Renew], which refreshes the gateway and routes
// of an address that the pod keeps, from any pool.
func (a *Agent) poolsAndRenewFunc(
	owner lease.Owner, selected selection.Selection,
) ([][]lease.Pool, func(netip.Addr, json.RawMessage) json.RawMessage, error) {
	routes, err := a.routesForInterface(owner, selected.Routes)
	if err != nil {
		return nil, nil, err
	}
	selected.Routes = routes
	families, err := a.demand.poolsByFamily(selected)
	return families, func(addr netip.Addr, stored json.RawMessage) json.RawMessage {
		return a.pools.refreshDetail(addr, stored, selected)
	}, err
}

// acquire gets addresses from the lessee. While the pools are exhausted it waits, because other nodes yield
// the leases that they do not need. It retries as soon as an address is freed on this node, and otherwise
// after a pause. It also waits for a static address that is taken, unless an external host uses that address.
func (a *Agent) acquire(ctx context.Context, r lease.Request) ([]lease.Entry, error) {
	defer a.demand.beginWaiting(r.Owner.PodUID, r.Families)()
	pauses := backoff.NewExponentialBackOff(backoff.WithInitialInterval(firstAcquirePause),
		backoff.WithMaxInterval(maxAcquirePause), backoff.WithMaxElapsedTime(exhaustedWait))
	if len(r.Chosen) > 0 {
		pauses.MaxElapsedTime = staticAddressWait
	}
	queued, searched := false, false
	for {
		// 1. Try to get the addresses.
		freed := a.lessee.Freed()
		entries, err := a.lessee.Acquire(ctx, r)
		var exhausted *lease.ExhaustedError
		taken, isTaken := errors.AsType[*lease.TakenError](err)
		mayWait := isTaken || errors.As(err, &exhausted) || errors.Is(err, lease.ErrSearching)
		usedByExternalHost := isTaken && taken.InConflict()
		if !mayWait || usedByExternalHost {
			return entries, err
		}
		pools := awaitedPools(exhausted, r.Families)
		if exhausted != nil && !anyPoolHasAddresses(pools, r.Families) {
			return nil, err // Waiting cannot help.
		}
		// 2. Queue for the next free address, once.
		if !queued && !isTaken {
			queued = true
			defer a.lessee.Await(r.Owner, pools)()
		}
		// 3. Yield this node's spare addresses of exhausted pools, and evict retained ones from per-node
		// pools.
		if exhausted != nil && a.demand.setExhausted(pools) {
			a.leaseLoop.trigger()
		}
		if exhausted != nil {
			a.evictOldestRetained(&r, pools)
		}
		if exhausted != nil && !searched {
			searched = true
			a.inheritRetained(ctx, &r, pools)
		}
		// 4. Wait. A freed address ends the pause early, but not during its first tenth.
		pause := pauses.NextBackOff()
		if pause == backoff.Stop || !clock.Sleep(ctx, pause/10, nil) || !clock.Sleep(ctx, pause-pause/10, freed) {
			return nil, err
		}
	}
}

// awaitedPools returns the names of the pools that an ADD waits for: the exhausted pools or, while the search
// for free addresses is still running, all requested pools.
func awaitedPools(exhausted *lease.ExhaustedError, families [][]lease.Pool) (pools []string) {
	if exhausted != nil {
		return exhausted.Pools
	}
	for _, family := range families {
		for _, p := range family {
			pools = append(pools, p.Name)
		}
	}
	return pools
}

// anyPoolHasAddresses reports whether any of the named pools contains an address, free or not. A pool is
// empty if its spec lists no addresses, or if all are reserved.
func anyPoolHasAddresses(names []string, families [][]lease.Pool) bool {
	return slices.ContainsFunc(slices.Concat(families...), func(p lease.Pool) bool {
		return slices.Contains(names, p.Name) && len(p.Ranges.Ranges()) > 0
	})
}
