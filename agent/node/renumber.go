package node

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/renumber"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// This file carries out the requests of `kubectl holdfast renumber`. The lessee knows nothing of them: the old
// address no longer matches the interface, so the lessee pins a new one, as after a change of networks. The old
// address stays pinned until the SpiderEndpoint lists the new one, so the pod can fall back to it.

// renumberedNameIndex is the name of the informer index that lists the pools under the namespace/name of each
// holder for which they store a request.
const renumberedNameIndex = "renumbered"

func renumberedNames(pool *v2beta1.SpiderIPPool) (names []string, err error) {
	for _, r := range renumber.RequestsIn(pool) {
		names = append(names, r.Namespace+"/"+r.Name)
	}
	return names, nil
}

// pendingRenumberRequests returns the requests for the pod name or virtual machine of a lease request, except for
// addresses that this interface of this very pod has used.
func (a *Agent) pendingRenumberRequests(r *lease.Request) (requests []renumber.Request) {
	if !r.Sticky {
		return nil
	}
	for _, pool := range a.pools.informer.By(renumberedNameIndex, r.Namespace+"/"+r.Pod) {
		for _, request := range renumber.RequestsIn(pool) {
			if request.Namespace == r.Namespace && request.Name == r.Pod && request.Kind == r.Kind && !a.hasInterfaceUsedAddress(r.Owner, request.Address) {
				requests = append(requests, request)
			}
		}
	}
	slices.SortFunc(requests, func(x, y renumber.Request) int { return x.Address.Compare(y.Address) })
	return requests
}

// chooseReplacements decides which addresses the interface replaces, and from which pools. An address that is to be
// replaced never goes to another interface in place of a new one. While the pod has the interface of that address, no
// other interface's address takes its place.
func (x *addition) chooseReplacements() {
	x.in, x.due = x.given, nil
	n := &x.in.Renumbering
	var others []netip.Addr
	for _, request := range x.renumbering {
		addr := request.Address
		n.LastResort = append(n.LastResort, addr)
		_, hasItsInterface := x.in.Networks()[request.Interface]
		_, hasStatic := x.staticInPlaceOf(addr)
		if !hasStatic {
			n.Refused = append(n.Refused, x.addressesListedBeside(&request)...)
		}
		switch {
		case !isNewStart(x.pod, &request):
		case x.isRequestForInterface(&request):
			if x.due = append(x.due, request); x.obstacleTo(&request) == "" {
				n.Refused, n.Replacing = append(n.Refused, addr), true
				x.in.OverridePool(addr, request.Pool)
			}
		case hasStatic:
		case hasItsInterface && request.Interface != x.q.Interface:
			n.Refused = append(n.Refused, addr)
		default:
			others = append(others, addr)
		}
	}
	if n.Replacing {
		n.Refused = append(n.Refused, others...)
	}
}

// addressesListedBeside returns the endpoint's other addresses of the same IP version, as long as it lists the address of
// a request on this interface. A replacement would have displaced that address, so they belong to other interfaces.
func (x *addition) addressesListedBeside(request *renumber.Request) (others []netip.Addr) {
	isInPlace := func(a lease.EndpointAddress) bool {
		return a.Addr == request.Address && x.pod.InterfaceNameAfterMigration(a.Interface) == x.q.Interface
	}
	if !slices.ContainsFunc(x.listed, isInPlace) || selection.KnownAndDifferent(request.Network, x.q.Network) {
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
func (x *addition) obstacleTo(request *renumber.Request) string {
	if static, ok := x.staticInPlaceOf(request.Address); ok {
		return fmt.Sprintf("%s asks for %s", static.From, static.Addr)
	}
	return x.notRenumbered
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
func (x *addition) isRequestForInterface(request *renumber.Request) bool {
	k := selection.KeptAddress{Addr: request.Address, Interface: request.Interface, Network: selection.NetworkConfig{Name: request.Network}}
	for _, a := range x.listed {
		if a.Addr == request.Address { // A network may keep its name on another link.
			k.Network.Link = selection.DecodeKept(lease.Kept{Detail: a.Detail}, selection.Kept).Network.Link
		}
	}
	v := selection.NewHeir(&x.given, &selection.SelectedPools{}).Judge(k)
	if request.Interface == x.q.Interface && !selection.KnownAndDifferent(request.Network, x.q.Network) {
		return v.Loss == "" // Otherwise the interface has left the network for which the request names a pool.
	}
	return v.Match != lease.NoMatch
}

// meansNoAddressAvailable reports whether a failure means that the pools are unusable or have
// no address. After any other error, a new address may be pinned already, and the next CNI ADD continues with it.
func meansNoAddressAvailable(err error) bool {
	_, unusable := errors.AsType[*cni.Error](err)
	_, exhausted := errors.AsType[*lease.ExhaustedError](err)
	awaited := errors.Is(err, selection.ErrPoolAwaited)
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
			e.Owner.Interface, e.Addr, obstacle, selection.RenumberCommand(pod.Namespace, e.Addr))
		return
	}
	a.Events.Eventf(about, corev1.EventTypeNormal, "Renumbered", "%s has %s of pool %s instead of %s, as kubectl holdfast renumber asked",
		e.Owner.Interface, e.Addr, poolStoredWith(&e), request.Address)
}
