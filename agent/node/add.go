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
	// exhaustedWait is how long an ADD waits for a free address before it fails and the
	// runtime tries again. It is well below the plugin's limit ([cni.AddTimeout]), and long
	// enough for a released address to cool down, to be yielded by its node, and to be
	// claimed, several times over.
	exhaustedWait = 20 * time.Second
	// The mean pause between two tries grows from firstPause to exhaustedPause. A freed address ends
	// it early, but not its first tenth. The pauses are random, so that waiting pods do not try all at once.
	firstPause     = 250 * time.Millisecond
	exhaustedPause = time.Second
)

// add answers ADD. An address takes this path: cni.Add, this function,
// [lease.Lessee.Acquire], the journal.
func (a *Agent) add(ctx context.Context, q *cni.AddRequest) (*cni.AddResult, error) {
	if a.isReplaced(ctx) {
		return nil, a.replaced()
	}
	if a.isRestating() {
		return nil, restore.ErrRestating
	}
	pod, ok := a.pods.cachedUID(q.Pod)
	if ok { // also for a pod that has its addresses: annotations change
		if err := a.checkNetwork(pod, q.Interface); err != nil {
			return nil, err
		}
	}
	r := newRequest(q)
	r.Netns, r.Match = a.netns.find(q.Netns), networkOf(q).unchanged
	entries, err := a.lessee.Recall(ctx, r) // a pod that has its addresses gets them again
	if err != nil {
		return nil, err
	}
	if len(entries) == 0 {
		if pod, err = a.admit(ctx, q, pod); err != nil {
			return nil, err
		}
		in, err := a.selectionInput(ctx, pod, q)
		if err != nil {
			return nil, err
		}
		entries, err = a.assign(ctx, q, a.identify(r, pod), in)
		if a.ipamClaims.answered(pod, q.Interface, err); err != nil {
			return nil, err
		}
	}
	a.endpoints.Started(q.Pod.Namespace, q.Pod.Name)
	a.network.Added(q)
	result, err := addResult(entries)
	if err != nil {
		return nil, err
	}
	a.setDetection(pod, result)
	result.SameSubnet = a.sameSubnet(entries[0].Owner, result.Addresses[0].Prefix)
	result.Machine = pod == nil && entries[0].Kind == identity.KindMachine || pod != nil && selection.ForMachine(pod, q.Interface)
	return result, nil
}

// setDetection sets the addresses that the plugin has to probe before the pod gets its own. A probe for a
// virtual machine that migrates would find the machine, or draw its traffic to this node. pod may be nil.
func (a *Agent) setDetection(pod *corev1.Pod, result *cni.AddResult) {
	probes := pod == nil || !identity.IsMigrationTarget(pod)
	result.LinkDetection = a.config.EnableLinkDetection
	for i := range result.Addresses {
		address := &result.Addresses[i]
		address.ConflictDetection = probes && a.config.EnableIPConflictDetection
		address.GatewayDetection = probes && a.config.EnableGatewayDetection && address.Gateway.IsValid()
	}
}

// admit returns the pod of an ADD if it may get new addresses. checked is the pod if its network was checked.
func (a *Agent) admit(ctx context.Context, q *cni.AddRequest, checked *corev1.Pod) (*corev1.Pod, error) {
	// Until the caches are filled, every pool seems to be missing.
	if err := a.ready(); errors.Is(err, lease.ErrNotStarted) {
		return nil, err
	}
	pod, err := a.pods.find(ctx, q.Pod)
	if err == nil && pod != checked {
		err = a.checkNetwork(pod, q.Interface)
	}
	return pod, err
}

// assign gets addresses for a pod: it selects pools, and waits for free
// addresses. If no pool can be selected (disabled, deleted, misspelled in an annotation),
// a StatefulSet's pod keeps the addresses that it has.
func (a *Agent) assign(ctx context.Context, q *cni.AddRequest, r lease.Request, in selection.Input) ([]lease.Entry, error) {
	pod, left := in.Pod, outOfPlace{}
	r.Fits = a.fits(&r, in, left)
	setChosen(&r, in)
	chosen, err := a.choose(in, q)
	var refused *cni.Error
	if err != nil && !errors.As(err, &refused) {
		return nil, err // a temporary error, not about pools
	}
	if err == nil {
		r.Families, r.Renew, err = a.families(r.Owner, chosen)
	}
	if err == nil {
		err = refuseReserved(chosen.Chosen, r.Families)
	}
	var strayed outOfPlace
	if r.Match = nil; r.Sticky {
		m := a.newMatcher(networkOf(q), &in, &chosen)
		r.Match, strayed = m.match, m.strayed
		m.in.record(&r)
	}
	if err == nil {
		var entries []lease.Entry
		err := a.surveys.around(ctx, &r, chosen, func() (err error) {
			entries, err = a.acquire(ctx, r)
			return err
		})
		if errors.Is(err, lease.ErrInvalid) {
			return nil, invalid(err)
		}
		if err != nil {
			return entries, a.withHolder(ctx, a.withReasons(err, pod, chosen), pod, chosen)
		}
		a.leases.triggerIfLow(r.Families)
		a.tell(&assignment{pod: pod, chosen: chosen, addresses: entries, left: left, strayed: strayed})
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

// selectionInput returns the input of the selection of pools for an interface of a pod,
// from caches. Only an IPAMClaim may have to be read.
func (a *Agent) selectionInput(ctx context.Context, pod *corev1.Pod, q *cni.AddRequest) (selection.Input, error) {
	namespace, err := a.namespaces.get(pod.Namespace)
	if err != nil {
		return selection.Input{}, err
	}
	node := a.nodes.cached()
	if node == nil || string(node.UID) != a.node.UID {
		return selection.Input{}, a.replaced()
	}
	claim, err := a.ipamClaimOf(ctx, pod, q)
	return selection.Input{
		Pod: pod, Namespace: namespace, Node: node, Interface: q.Interface,
		Pools:       a.pools,
		DefaultIPv4: q.DefaultIPv4Pools, DefaultIPv6: q.DefaultIPv6Pools,
		EnableIPv4: a.config.EnableIPv4, EnableIPv6: a.config.EnableIPv6,
		ClusterNetwork: a.config.ClusterNetwork, InstallNamespace: a.options.Namespace,
		Master: masterOf(q), Addresses: q.Chosen, IPAMClaim: claim, Profile: dranet.ProfileOf(q),
	}, err
}

// checkNetwork refuses an interface on a network that is not for the pod's namespace.
func (a *Agent) checkNetwork(pod *corev1.Pod, ifname string) error {
	in := selection.Input{Pod: pod, Interface: ifname, ClusterNetwork: a.config.ClusterNetwork}
	if err := in.CheckNetwork(a.config.SharedNamespaces); err != nil {
		return invalid(err)
	}
	return nil
}

// choose selects the pools for an interface of a pod. If none fits, the error is a
// [cni.Error].
func (a *Agent) choose(in selection.Input, q *cni.AddRequest) (selection.Selection, error) {
	chosen, err := selection.Select(in)
	if err != nil {
		return selection.Selection{}, invalid(err)
	}
	chosen.CleanGateway = chosen.CleanGateway || q.CleanGateway
	return chosen, nil
}

// families returns the selected pools, with the pod's routes that this interface gets, and
// [lease.Request.Renew] for an address that the pod keeps, of whatever pool.
func (a *Agent) families(owner lease.Owner, chosen selection.Selection) ([][]lease.Pool, func(netip.Addr, json.RawMessage) json.RawMessage, error) {
	routes, err := a.routesLeft(owner, chosen.Routes)
	if err != nil {
		return nil, nil, err
	}
	chosen.Routes = routes
	families, err := a.demand.families(chosen)
	return families, func(addr netip.Addr, stored json.RawMessage) json.RawMessage {
		return a.pools.renew(addr, stored, chosen)
	}, err
}

// acquire gets addresses from the lessee. While the pools are exhausted it waits: agents of
// other nodes yield the leases that they do not need. It tries again when an address was
// freed here, and otherwise after a pause, for those that other nodes yield. For a chosen
// address it waits too, unless an external host has it.
func (a *Agent) acquire(ctx context.Context, r lease.Request) ([]lease.Entry, error) {
	defer a.demand.wait(r.Owner.PodUID, r.Families)()
	pauses := backoff.NewExponentialBackOff(backoff.WithInitialInterval(firstPause),
		backoff.WithMaxInterval(exhaustedPause), backoff.WithMaxElapsedTime(exhaustedWait))
	if len(r.Chosen) > 0 {
		pauses.MaxElapsedTime = takenWait
	}
	queued, searched := false, false
	for {
		// 1. Try.
		freed := a.lessee.Freed()
		entries, err := a.lessee.Acquire(ctx, r)
		var exhausted *lease.ExhaustedError
		taken, isTaken := errors.AsType[*lease.TakenError](err)
		if !isTaken && !errors.As(err, &exhausted) && !errors.Is(err, lease.ErrSearching) || isTaken && taken.InConflict() {
			return entries, err
		}
		pools := awaitedPools(exhausted, r.Families)
		if exhausted != nil && !haveAddresses(pools, r.Families) {
			return nil, err // waiting cannot help
		}
		// 2. Queue for the next free address, once.
		if !queued && !isTaken {
			queued = true
			defer a.lessee.Await(r.Owner, pools)()
		}
		// 3. Yield the free addresses of exhausted pools.
		if exhausted != nil && a.demand.setExhausted(pools) {
			a.leases.trigger()
		}
		if exhausted != nil {
			a.makeRoom(&r, pools)
		}
		if exhausted != nil && !searched {
			searched = true
			a.inheritParts(ctx, &r, pools)
		}
		// 4. Wait. The first tenth of the pause passes in any case.
		pause := pauses.NextBackOff()
		if pause == backoff.Stop || !clock.Sleep(ctx, pause/10, nil) || !clock.Sleep(ctx, pause-pause/10, freed) {
			return nil, err
		}
	}
}

// awaitedPools returns the exhausted pools, or all requested ones while the search is not
// complete.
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

// haveAddresses reports whether one of the named pools has any address at all. It has none
// if its spec names none, or all are reserved.
func haveAddresses(names []string, families [][]lease.Pool) bool {
	return slices.ContainsFunc(slices.Concat(families...), func(p lease.Pool) bool {
		return slices.Contains(names, p.Name) && len(p.Ranges.Ranges()) > 0
	})
}
