// Package onnode carries out the requests of `kubectl holdfast renumber`. The lessee knows nothing of them: the old
// address no longer matches the interface, so the lessee pins a new one, as after a change of networks. The old
// address stays pinned until the SpiderEndpoint lists the new one, so the pod can fall back to it.
package onnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/feature/renumber"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// holderIndex lists the pools under the namespace/name of each holder for which they store a request.
const holderIndex = "renumbered"

// Feature offers a new address in the place of a kept one.
type Feature struct {
	agentapi.NoFeature
	*agentapi.Parts
}

// New returns the feature.
func New(parts *agentapi.Parts) *Feature {
	// The informer is not running yet, and no other index has the name.
	_ = parts.Pools.AddTypedIndexers(cache.TypedIndexers[*v2beta1.SpiderIPPool]{holderIndex: func(pool *v2beta1.SpiderIPPool) (names []string, _ error) {
		for _, r := range renumber.RequestsIn(pool) {
			names = append(names, r.Namespace+"/"+r.Name)
		}
		return names, nil
	}})
	return &Feature{Parts: parts}
}

// Join implements [agentapi.Feature].
func (f *Feature) Join(_ context.Context, x agentapi.Addition) (agentapi.Joined, error) {
	if x.Request.IsEarly() {
		return agentapi.Joined{}, nil
	}
	return agentapi.Joined{Part: &replacement{feature: f}}, nil
}

// replacement is the feature's part in one ADD.
type replacement struct {
	agentapi.NoPart
	feature *Feature
	// due lists the requests that applied to the interface in the latest round.
	due []renumber.Request
	// failure is set once the replacement has failed.
	failure string
}

// Wish says which addresses the interface replaces, and from which pools.
func (r *replacement) Wish(_ context.Context, x agentapi.Addition, e lease.Endpoint) (w agentapi.Wish, _ error) {
	r.due = nil
	if pending := r.feature.pendingRequests(&x.Request); len(pending) > 0 {
		i := renumbered{Addition: x, listed: e.Addresses, failure: r.failure}
		w.Renumbering, r.due = i.decide(pending)
	}
	return w, nil
}

// pendingRequests returns the requests for the pod's identity, except for addresses that an ADD has returned to this
// interface of this very pod.
func (f *Feature) pendingRequests(r *lessee.Request) (pending []renumber.Request) {
	if !r.Sticky {
		return nil
	}
	for _, pool := range f.Pools.By(holderIndex, r.Namespace+"/"+r.Pod) {
		for _, request := range renumber.RequestsIn(pool) {
			isForPod := request.Namespace == r.Namespace && request.Name == r.Pod && request.Kind == r.Kind
			wasUsed := func(e *lessee.Entry) bool { return e.Owner == r.Owner && e.Addr == request.Address && !e.Prepared() }
			if isForPod && len(f.Lessee.Where(wasUsed)) == 0 {
				pending = append(pending, request)
			}
		}
	}
	slices.SortFunc(pending, func(a, b renumber.Request) int { return a.Address.Compare(b.Address) })
	return pending
}

// Drop lets the pod fall back to its old address if no new one is available.
func (r *replacement) Drop(d agentapi.Decision, failure error) bool {
	if !d.In.Renumbering.Replacing || !meansNoAddressAvailable(failure) {
		return false
	}
	r.failure = cmp.Or(agentapi.CNIError(failure).Details, failure.Error())
	return true
}

// Conclude returns an event with the outcome of each request whose address was kept for the pod.
func (r *replacement) Conclude(o agentapi.Outcome) (events []agentapi.Event) {
	i := renumbered{Addition: o.Addition, failure: r.failure}
	for _, request := range r.due {
		if o.Err != nil || !slices.ContainsFunc(o.Judged, func(c lease.Candidate) bool { return c.Addr == request.Address }) {
			continue
		}
		e, ok := o.EntryInPlaceOf(request.Address)
		if !ok {
			e = o.Entries[0]
		}
		if e.Addr == request.Address {
			events = append(events, agentapi.Event{Reason: "NotRenumbered", Text: fmt.Sprintf(
				"%s keeps %s: %s. The request stands for the next restart. To withdraw it: %s --cancel",
				e.Owner.Interface, e.Addr, i.obstacleTo(&request), selection.RenumberCommand(e.Namespace, e.Addr))})
		} else {
			events = append(events, agentapi.Event{IsNormal: true, Reason: "Renumbered", Text: fmt.Sprintf(
				"%s has %s of pool %s instead of %s, as kubectl holdfast renumber asked", e.Owner.Interface, e.Addr, agentapi.PoolOfEntry(&e), request.Address)})
		}
	}
	return events
}

// renumbered is an interface, with all that the decision about its requests depends on.
type renumbered struct {
	agentapi.Addition
	// listed has the addresses of the pod's endpoint.
	listed []lease.EndpointAddress
	// failure says why an earlier round has found no replacement.
	failure string
}

// decide returns what the pending requests mean for the interface, and those that apply to it. An address that is to be
// replaced never goes to another interface in place of a new one. While the pod has the interface of that address, no
// other interface's address takes its place.
func (x *renumbered) decide(pending []renumber.Request) (n selection.Renumbering, due []renumber.Request) {
	var others []netip.Addr
	for _, request := range pending {
		addr := request.Address
		n.LastResort = append(n.LastResort, addr)
		_, hasItsInterface := x.In.Networks()[request.Interface]
		_, hasStatic := x.StaticInPlaceOf(addr)
		if !hasStatic {
			n.Refused = append(n.Refused, x.addressesListedBeside(&request)...)
		}
		switch {
		case !isNewStart(x.Pod, &request):
		case x.isRequestForInterface(&request):
			if due = append(due, request); x.obstacleTo(&request) == "" {
				n.Refused, n.Replacing = append(n.Refused, addr), true
				n.OverridePool(addr, request.Pool)
			}
		case hasStatic:
		case hasItsInterface && request.Interface != x.CNI.Interface:
			n.Refused = append(n.Refused, addr)
		default:
			others = append(others, addr)
		}
	}
	if n.Replacing {
		n.Refused = append(n.Refused, others...)
	}
	return n, due
}

// addressesListedBeside returns the endpoint's other addresses of the same IP version, as long as it lists the address of
// a request on this interface. A replacement would have displaced that address, so they belong to other interfaces.
func (x *renumbered) addressesListedBeside(request *renumber.Request) (others []netip.Addr) {
	isInPlace := func(a lease.EndpointAddress) bool {
		return a.Addr == request.Address && x.Pod.InterfaceNameAfterMigration(a.Interface) == x.CNI.Interface
	}
	if !slices.ContainsFunc(x.listed, isInPlace) || selection.KnownAndDifferent(request.Network, x.CNI.Network) {
		return nil
	}
	for _, a := range x.listed {
		if a.Addr != request.Address && a.Addr.Is4() == request.Address.Is4() {
			others = append(others, a.Addr)
		}
	}
	return others
}

// obstacleTo says why an address cannot be replaced, or returns an empty string.
func (x *renumbered) obstacleTo(request *renumber.Request) string {
	if static, ok := x.StaticInPlaceOf(request.Address); ok {
		return fmt.Sprintf("%s asks for %s", static.From, static.Addr)
	}
	return x.failure
}

// isNewStart reports whether a request applies to a pod. A pod that has run keeps its addresses in a new
// sandbox, and a migrating guest cannot change them.
func isNewStart(pod *selection.Pod, request *renumber.Request) bool {
	return pod.UID != request.RunningPodUID && !cluster.HadSandbox(pod.Object) && !pod.IsMigrationTarget
}

// isRequestForInterface reports whether the address of a request would go to the interface of a CNI ADD. An
// address follows its network if the pod's interfaces have changed since the request.
func (x *renumbered) isRequestForInterface(request *renumber.Request) bool {
	k := selection.KeptAddress{Addr: request.Address, Interface: request.Interface, Network: selection.NetworkConfig{Name: request.Network}}
	for _, a := range x.listed {
		if a.Addr == request.Address { // A network may keep its name on another link.
			k.Network.Link = selection.DecodeKept(lease.Kept{Detail: a.Detail}, selection.Kept).Network.Link
		}
	}
	v := selection.NewHeir(&x.In, &selection.SelectedPools{}).Judge(k)
	if request.Interface == x.CNI.Interface && !selection.KnownAndDifferent(request.Network, x.CNI.Network) {
		return v.Loss == "" // Otherwise the interface has left the network for which the request names a pool.
	}
	return v.Match != lease.NoMatch
}

// meansNoAddressAvailable reports whether a failure means that the pools are unusable or have
// no address. After any other error, a new address may be pinned already, and the next CNI ADD continues with it.
func meansNoAddressAvailable(err error) bool {
	_, unusable := errors.AsType[*cni.Error](err)
	_, exhausted := errors.AsType[*lessee.ExhaustedError](err)
	awaited := errors.Is(err, selection.ErrPoolAwaited)
	return unusable || exhausted || awaited || errors.Is(err, lessee.ErrSearching) || errors.Is(err, lessee.ErrUnsurveyed)
}
