package agent

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/netip"
	"slices"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func sandboxOf(at cni.Attachment) lessee.Sandbox {
	return lessee.Sandbox{Owner: lessee.Owner{PodUID: at.Pod.UID, Interface: at.Interface}, Container: at.ContainerID}
}

// newLeaseRequest builds a [lessee.Request] from the fields of a CNI ADD alone, without the Pod object. That is
// enough for a pod that already has addresses.
func newLeaseRequest(q *cni.AddRequest) lessee.Request {
	return lessee.Request{
		Owner:     sandboxOf(q.Attachment).Owner,
		Container: q.ContainerID, Network: q.Network,
		Namespace: q.Pod.Namespace, Pod: q.Pod.Name,
	}
}

// withAddressOwnerFromPod adds to a request what only the Pod object shows: the identity to which the addresses belong,
// and the pod's top-level owner, which the SpiderEndpoint shows.
func withAddressOwnerFromPod(r lessee.Request, pod *selection.Pod) lessee.Request {
	if r.Owner.PodUID == "" { // Not every runtime passes the UID.
		r.Owner.PodUID = pod.UID
	}
	id := pod.Identity
	r.Pod, r.Kind, r.Bearer, r.Sticky, r.EndsWith = id.Name, id.Kind, id.Pod, id.Sticky, id.EndsWith
	r.OwnerKind, r.OwnerName = pod.OwnerKind, pod.OwnerName
	return r
}

// buildRequest selects the pools, and builds the request for the interface's kept, static and new addresses.
func (a *Agent) buildRequest(x *addition) {
	x.Request = x.Bare
	r := &x.Request
	for _, s := range x.Static {
		r.Chosen = append(r.Chosen, s.Addr)
	}
	r.OnlyChosen = selection.OverrideKeptAddresses(x.Pod, x.Static)
	if len(x.In.IPAMClaim.IPs) > 0 {
		r.HeldFor = ipamclaim.PinHolder(r.Namespace, x.In.IPAMClaim.Name).Identity()
	}
	// The network is stored with each address: any pod's addresses may be kept later, if a StatefulSet adopts the pod.
	use := cluster.AddressUse{Network: x.In.Config.Name, Link: x.In.Config.Link, PodOrder: cluster.OrderOfPod(x.Pod.Object)}
	if x.IsAhead() {
		use.Network = cmp.Or(use.Network, selection.UnnamedNetwork)
	}
	r.Renew = func(_ netip.Addr, stored json.RawMessage) json.RawMessage {
		return cluster.WithUse(stored, use)
	}
	x.PoolsErr = a.selectPools(x, use)
	if r.Match = nil; r.Sticky {
		x.judgeKeptAddresses()
		r.Unsurveyed = func(stored json.RawMessage) bool { return a.surveys.isFirstSurveyPending(x, stored) }
	}
}

// selectPools sets x.Selected, and adds the pools' usable addresses and the pod's routes for the interface to the
// request. If no pool fits, the error is a [cni.Error], unless the pod only has to wait for its
// automatic pool.
func (a *Agent) selectPools(x *addition, use cluster.AddressUse) error {
	choose := selection.Select
	if x.Bare.Sticky { // An interface that keeps its addresses may need no pool for an IP version.
		choose = selection.SelectByVersion
	}
	x.Selected = selection.SelectedPools{} // A failure must not leave the pools of an earlier attempt.
	selected, err := choose(x.In)
	switch {
	case errors.Is(err, selection.ErrPoolAwaited):
		return err
	case err != nil:
		return agentapi.InvalidConfigError(err)
	}
	selected.CleanGateway = selected.CleanGateway || x.CNI.CleanGateway
	x.Selected = selected // It keeps all routes of the pod, for the warnings.
	r := &x.Request
	if selected.Routes = x.In.RoutesForLink(selected.Routes); !x.IsAhead() {
		if selected.Routes, err = a.routesForInterface(r.Owner, selected.Routes); err != nil {
			return err
		}
	}
	// An address that the pod keeps gets the current gateway and routes, whichever pool it is from.
	r.Renew = func(addr netip.Addr, stored json.RawMessage) json.RawMessage {
		if encode, ok := a.pools.currentEncoder(addr, stored, selected, use); ok {
			return encode(addr)
		}
		return cluster.WithUse(stored, use)
	}
	r.Families, err = a.demand.poolsByFamily(selected, use)
	pools := x.Pools()
	for _, family := range r.Families {
		for i, p := range family {
			family[i].Ranges = selection.Narrow(&x.In, pools[i], p.Ranges)
			family[i].Unsurveyed = p.Unsurveyed && !x.hasAwaitedSurvey(pools[i])
		}
		pools = pools[len(family):]
	}
	return err
}

// requestForAllVersions returns the request with an unusable pool for each IP version that only a kept address can serve.
func (x *addition) requestForAllVersions() lessee.Request {
	r := x.Request
	r.Families = slices.Clone(r.Families)
	for _, u := range x.Selected.Unserved {
		r.Families = append(r.Families, []lessee.Pool{{IPv6: u.Version == 6, Ranges: &netipx.IPSet{}, Unusable: agentapi.InvalidConfigError(u.Err)}})
	}
	return r
}
