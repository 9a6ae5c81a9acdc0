package agent

import (
	"net/netip"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease"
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

// unfitAddresses returns those of an interface's addresses that a new sandbox of the same pod cannot have, before any
// pool is selected: they were stored with a different network, or the plugin would reject them.
func unfitAddresses(q *cni.AddRequest, ofPod []lessee.Entry) (unfit []netip.Addr) {
	for _, e := range ofPod {
		if e.Owner.Interface != q.Interface {
			continue
		}
		k := selection.DecodeKept(lease.Kept{Addr: e.Addr, Network: e.Network, Detail: e.Detail}, selection.Kept)
		_, err := q.Ranges.Check(netip.PrefixFrom(k.Addr, k.Subnet.Bits()), k.Gateway, k.Pool)
		if err != nil || selection.KnownAndDifferent(k.Network.Name, q.Network) || selection.KnownAndDifferent(k.Network.Link, q.Link) {
			unfit = append(unfit, e.Addr)
		}
	}
	return unfit
}
