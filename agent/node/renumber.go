package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/renumber"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// This file carries out the requests of `kubectl holdfast renumber`. The lessee knows nothing of them: the old
// address no longer matches the interface, so the lessee pins a new one, as after a change of networks. The old
// address stays pinned until the SpiderEndpoint lists the new one, so the pod can fall back to it.

// replacementWaitTimeout is how long a CNI ADD waits for a new address before the pod starts with its old one.
// The wait covers the time in which another node yields a held address, and one cool-down.
const replacementWaitTimeout = 8 * time.Second

// renumberedNameIndex is the name of the informer index that lists the pools under the namespace/name of each
// holder for which they store a request.
const renumberedNameIndex = "renumbered"

func renumberedNames(pool *v2beta1.SpiderIPPool) (names []string, err error) {
	for _, r := range renumber.RequestsIn(pool) {
		names = append(names, r.Namespace+"/"+r.Name)
	}
	return names, nil
}

// renumberRequestsFor returns the requests for the pod name or virtual machine of a lease request.
func (p *poolCache) renumberRequestsFor(r *lease.Request) (requests []renumber.Request) {
	if !r.Sticky {
		return nil
	}
	for _, pool := range p.informer.By(renumberedNameIndex, r.Namespace+"/"+r.Pod) {
		for _, request := range renumber.RequestsIn(pool) {
			if request.Namespace == r.Namespace && request.Name == r.Pod && request.Kind == r.Kind {
				requests = append(requests, request)
			}
		}
	}
	slices.SortFunc(requests, func(x, y renumber.Request) int { return x.Address.Compare(y.Address) })
	return requests
}

// renumberAttempt says how one call of [Agent.assign] treats the addresses that are to be replaced. The zero
// value changes nothing.
type renumberAttempt struct {
	// refused lists the addresses that the interface does not get.
	refused []netip.Addr
	// lastResort lists the addresses that the interface gets only if it has no other pinned address. A
	// replacement may exist already, while this node's journal still retains the old address.
	lastResort []netip.Addr
	// offered collects the pinned addresses that the lessee has found.
	offered map[netip.Addr]bool
}

// mayFallBack reports whether the pod can start with its old addresses if this attempt fails.
func (n renumberAttempt) mayFallBack() bool { return len(n.refused) > 0 }

// applyTo changes a lease request that already has its pools and its matcher.
func (n renumberAttempt) applyTo(r *lease.Request) {
	if n.offered == nil {
		return
	}
	rate, families := r.Match, r.Families
	r.Match = func(k lease.Kept) lease.Match {
		n.offered[k.Addr] = true
		// The lessee would take a pinned address of an IP version that the pod no longer asks for, instead of
		// a new address.
		versionDropped := n.mayFallBack() && !slices.ContainsFunc(families, func(f []lease.Pool) bool { return f[0].IPv6 == k.Addr.Is6() })
		switch {
		case slices.Contains(n.refused, k.Addr) || versionDropped:
			return lease.NoMatch
		case slices.Contains(n.lastResort, k.Addr):
			return min(rate(k), lease.SameInterface)
		}
		return rate(k)
	}
	for _, family := range families {
		for i := range family {
			family[i].Ranges = withoutAddresses(family[i].Ranges, n.refused)
		}
	}
}

// withoutAddresses returns a copy of the set that lacks the addresses.
func withoutAddresses(set *netipx.IPSet, addrs []netip.Addr) *netipx.IPSet {
	var b netipx.IPSetBuilder
	b.AddSet(set)
	for _, addr := range addrs {
		b.Remove(addr)
	}
	left, _ := b.IPSet() // Valid addresses cause no error.
	return left
}

// assignOrRenumber calls [Agent.assign]. If addresses of the interface are to be replaced, it first asks for
// new ones, and falls back to the old ones if the pools have none.
func (a *Agent) assignOrRenumber(ctx context.Context, q *cni.AddRequest, r lease.Request, in *selection.Input) ([]lease.Entry, error) {
	requests := a.pools.renumberRequestsFor(&r)
	if len(requests) == 0 {
		return a.assign(ctx, q, r, in, renumberAttempt{})
	}
	keep := renumberAttempt{offered: map[netip.Addr]bool{}}
	var due []renumber.Request
	for _, request := range requests {
		if a.hasInterfaceUsedAddress(r.Owner, request.Address) {
			continue
		}
		keep.lastResort = append(keep.lastResort, request.Address)
		if isNewStart(in.Decoded, &request) && a.isRequestForInterface(&request, q, in) {
			due = append(due, request)
		}
	}
	replace, withPools, obstacle := planReplacement(due, keep, in)
	var entries []lease.Entry
	var err error
	if replace.mayFallBack() {
		if entries, err = a.assign(ctx, q, r, withPools, replace); err != nil && !meansNoAddressAvailable(err) {
			return nil, err
		}
	}
	if err != nil {
		obstacle = cniError(err).Details
	}
	if entries == nil {
		if entries, err = a.assign(ctx, q, r, in, keep); err != nil {
			return nil, err
		}
	}
	for _, request := range due {
		if keep.offered[request.Address] {
			a.recordRenumberEvent(in.Pod, &request, entries, obstacle)
		}
	}
	return entries, nil
}

// planReplacement returns the attempt that replaces the addresses of the requests, and the input for its pool
// selection. The attempt leaves out an address if the pod asks for a static address of that IP version, and
// obstacle then says so.
func planReplacement(due []renumber.Request, keep renumberAttempt, in *selection.Input) (_ renumberAttempt, _ *selection.Input, obstacle string) {
	replace, withPools := keep, *in
	static, _ := in.Choices() // Pool selection reports an invalid annotation.
	for _, request := range due {
		is4 := request.Address.Is4()
		if i := slices.IndexFunc(static, func(s selection.StaticAddress) bool { return s.Addr.Is4() == is4 }); i >= 0 {
			obstacle = fmt.Sprintf("%s asks for %s", static[i].From, static[i].Addr)
			continue
		}
		replace.refused = append(replace.refused, request.Address)
		withPools.OverridePool(request.Address, request.Pool)
	}
	return replace, &withPools, obstacle
}

// isNewStart reports whether a request applies to a pod. A pod that has run keeps its addresses in a new
// sandbox, and a migrating guest cannot change them.
func isNewStart(pod *selection.Pod, request *renumber.Request) bool {
	return pod.UID != request.RunningPodUID && !cluster.HadSandbox(pod.Object) && !pod.IsMigrationTarget
}

// hasInterfaceUsedAddress reports whether the journal shows that a CNI ADD has returned the address to this
// interface of this very pod.
func (a *Agent) hasInterfaceUsedAddress(owner lease.Owner, addr netip.Addr) bool {
	return slices.ContainsFunc(a.lessee.OfPod(owner.PodUID), func(e lease.Entry) bool {
		return e.Owner == owner && e.Addr == addr && !e.Prepared()
	})
}

// isRequestForInterface reports whether the address of a request would go to the interface of a CNI ADD. An
// address follows its network if the pod's interfaces have changed since the request.
func (a *Agent) isRequestForInterface(request *renumber.Request, q *cni.AddRequest, in *selection.Input) bool {
	if request.Interface == q.Interface && !knownAndDifferent(request.Network, q.Network) {
		return true
	}
	matcher := a.newKeptAddressMatcher(networkOf(q), in, &selection.SelectedPools{})
	return matcher.rateAddressForInterface(lease.Kept{Addr: request.Address, Interface: request.Interface, Network: request.Network}) != lease.NoMatch
}

// meansNoAddressAvailable reports whether an error of [Agent.assign] means that the pools are unusable or have
// no address. After any other error, a new address may be pinned already, and the next CNI ADD continues with it.
func meansNoAddressAvailable(err error) bool {
	_, unusable := errors.AsType[*cni.Error](err)
	_, exhausted := errors.AsType[*lease.ExhaustedError](err)
	_, awaited := errors.AsType[*selection.AwaitedPoolError](err)
	return unusable || exhausted || awaited || errors.Is(err, lease.ErrSearching) || errors.Is(err, lease.ErrUnsurveyed)
}

// recordRenumberEvent records an event on the pod with the outcome of a request. entries are the interface's addresses,
// and obstacle says why the old address could not be replaced.
func (a *Agent) recordRenumberEvent(pod *corev1.Pod, request *renumber.Request, entries []lease.Entry, obstacle string) {
	about := kube.PodReference(pod.Namespace, pod.Name, pod.UID)
	e := entries[max(0, slices.IndexFunc(entries, func(e lease.Entry) bool { return e.Addr.Is4() == request.Address.Is4() }))]
	if e.Addr == request.Address {
		a.Events.Eventf(about, corev1.EventTypeWarning, "NotRenumbered",
			"%s keeps %s: %s. The request stands for the next restart. To withdraw it: %s --cancel",
			e.Owner.Interface, e.Addr, obstacle, renumber.Command(pod.Namespace, e.Addr))
		return
	}
	_, pool := networkStoredWithAddress(lease.Kept{Detail: e.Detail})
	a.Events.Eventf(about, corev1.EventTypeNormal, "Renumbered", "%s has %s of pool %s instead of %s, as kubectl holdfast renumber asked",
		e.Owner.Interface, e.Addr, pool, request.Address)
}
