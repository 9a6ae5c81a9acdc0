package node

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// ownerOf returns the owner of the addresses of an attachment.
func ownerOf(at cni.Attachment) lease.Owner {
	return lease.Owner{PodUID: at.Pod.UID, Interface: at.Interface}
}

// sandboxOf returns the sandbox of an attachment.
func sandboxOf(at cni.Attachment) lease.Sandbox {
	return lease.Sandbox{Owner: ownerOf(at), Container: at.ContainerID}
}

// masterOf returns the master interface that an ADD names, nil for none.
func masterOf(q *cni.AddRequest) *selection.Master {
	if q.Master == nil {
		return nil
	}
	return &selection.Master{Name: q.Master.Name, Addresses: q.Master.Addresses}
}

// newRequest returns the lessee's request for an ADD, as far as the plugin's request
// determines it. That is enough for a pod that has its addresses.
func newRequest(q *cni.AddRequest) lease.Request {
	return lease.Request{
		Owner:     ownerOf(q.Attachment),
		Container: q.ContainerID, Network: q.Network,
		Namespace: q.Pod.Namespace, Pod: q.Pod.Name,
	}
}

// identify adds to a request what the pod's object determines: the identity that owns
// the addresses, and the top-level owner for the endpoint.
func (a *Agent) identify(r lease.Request, pod *corev1.Pod) lease.Request {
	if r.Owner.PodUID == "" { // not every runtime passes it
		r.Owner.PodUID = identity.UID(pod)
	}
	id := a.identityOf(pod)
	r.Pod, r.Kind, r.Bearer, r.Sticky, r.EndsWith = id.Name, id.Kind, id.Pod, id.Sticky, id.EndsWith
	r.OwnerKind, r.OwnerName = identity.TopOwner(pod)
	return r
}

// takenWait is how long an ADD waits for a chosen address that is taken. Another node yields an
// address that it does not use within a second or two, and one that a pod has just given back
// cools down. After that the pod's event names the holder.
const takenWait = 10 * time.Second

// setChosen adds to a request the addresses that are chosen for the interface. If an annotation
// cannot be read, the selection of pools reports it.
func setChosen(r *lease.Request, in selection.Input) {
	choices, err := in.Choices()
	if err != nil {
		return
	}
	if len(in.IPAMClaim.IPs) > 0 {
		r.HeldFor = ipamclaim.Holder(in.Pod.Namespace, in.IPAMClaim.Name)
	}
	for _, c := range choices {
		r.Chosen = append(r.Chosen, c.Addr)
		r.OnlyChosen = r.OnlyChosen || c.Binding && !identity.IsMigrationTarget(in.Pod)
	}
}

// refuseReserved returns an error for a chosen address that a SpiderReservedIP excludes.
func refuseReserved(chosen []selection.Choice, families [][]lease.Pool) error {
	for _, c := range chosen {
		has := func(p lease.Pool) bool { return p.Ranges.Contains(c.Addr) }
		if !slices.ContainsFunc(slices.Concat(families...), has) {
			return invalid(fmt.Errorf("%s asks for %s, which a SpiderReservedIP keeps from pods: choose another one, or remove it there", c.From, c.Addr))
		}
	}
	return nil
}

// outOfPlace has the reasons why addresses of a StatefulSet's pod cannot be used on the node to
// which the pod has moved, by address.
type outOfPlace map[netip.Addr]string

// fits returns [lease.Request.Fits]: an address is of no use on another node if its pool is not
// for that node or for the pod's network, as with a network for each rack. An address of a
// pool that is gone is kept. A virtual machine keeps its address wherever it runs.
func (a *Agent) fits(r *lease.Request, in selection.Input, left outOfPlace) func(netip.Addr, json.RawMessage) bool {
	if !r.Sticky || r.Kind != "" {
		return nil
	}
	return func(addr netip.Addr, stored json.RawMessage) bool {
		was, err := cluster.DecodeDetail(stored)
		if err != nil {
			return true
		}
		pool, ok := a.pools.of(addr, was.Pool)
		if !ok {
			return true
		}
		reason := cmp.Or(in.OutOfPlace(pool), in.OutOfPart(pool, addr))
		if reason != "" {
			left[addr] = fmt.Sprintf("pool %s %s", pool.Name, reason)
		}
		return reason == ""
	}
}
