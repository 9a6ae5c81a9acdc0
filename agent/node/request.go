package node

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// addressOwnerOfAttachment returns the pod UID and interface of a CNI attachment, which together own its
// addresses.
func addressOwnerOfAttachment(at cni.Attachment) lease.Owner {
	return lease.Owner{PodUID: at.Pod.UID, Interface: at.Interface}
}

// sandboxOf returns the sandbox of an attachment.
func sandboxOf(at cni.Attachment) lease.Sandbox {
	return lease.Sandbox{Owner: addressOwnerOfAttachment(at), Container: at.ContainerID}
}

// masterInterfaceOf returns the master interface that an ADD names, or nil.
func masterInterfaceOf(q *cni.AddRequest) *selection.ParentInterface {
	if q.Master == nil {
		return nil
	}
	return &selection.ParentInterface{Name: q.Master.Name, Addresses: q.Master.Addresses}
}

// newLeaseRequest builds a [lease.Request] from the fields of a CNI ADD alone, without the Pod object. That is
// enough for a pod that already has addresses.
func newLeaseRequest(q *cni.AddRequest) lease.Request {
	return lease.Request{
		Owner:     addressOwnerOfAttachment(q.Attachment),
		Container: q.ContainerID, Network: q.Network,
		Namespace: q.Pod.Namespace, Pod: q.Pod.Name,
	}
}

// withAddressOwnerFromPod returns the request with two facts added from the Pod object. The first is what the
// addresses belong to, such as a StatefulSet pod's name or a virtual machine. The second is the pod's
// top-level owner, which the SpiderEndpoint shows.
func withAddressOwnerFromPod(r lease.Request, pod *selection.Pod) lease.Request {
	if r.Owner.PodUID == "" { // Not every runtime passes the UID.
		r.Owner.PodUID = pod.UID
	}
	id := pod.Identity
	r.Pod, r.Kind, r.Bearer, r.Sticky, r.EndsWith = id.Name, id.Kind, id.Pod, id.Sticky, id.EndsWith
	r.OwnerKind, r.OwnerName = pod.OwnerKind, pod.OwnerName
	return r
}

// staticAddressWaitTimeout is how long a CNI ADD waits for a static address that is taken. The wait covers the
// second or two in which another node yields an unused address, and the cool-down of an address that was just
// released. Then the ADD fails, and an event on the pod says who has the address.
const staticAddressWaitTimeout = 10 * time.Second

// setStaticAddresses adds the interface's static addresses to a request. It ignores an invalid annotation,
// which pool selection reports.
func setStaticAddresses(r *lease.Request, in *selection.Input) {
	choices, err := in.Choices()
	if err != nil {
		return
	}
	if len(in.IPAMClaim.IPs) > 0 {
		r.HeldFor = ipamclaim.PinHolder(in.Pod.Namespace, in.IPAMClaim.Name).Identity()
	}
	// A migrating guest cannot change its address. A receiver is the exception, because any address that its own
	// virtual machine has is not the guest's.
	keepsAddress := in.Decoded.IsMigrationTarget && !in.Decoded.IsMigrationReceiver
	for _, c := range choices {
		r.Chosen = append(r.Chosen, c.Addr)
		if c.Binding && !keepsAddress {
			r.OnlyChosen = true
		}
	}
}

// refuseReservedStaticAddresses returns an error for a static address that a SpiderReservedIP excludes.
func refuseReservedStaticAddresses(static []selection.StaticAddress, families [][]lease.Pool) error {
	for _, c := range static {
		has := func(p lease.Pool) bool { return p.Ranges.Contains(c.Addr) }
		if !slices.ContainsFunc(slices.Concat(families...), has) {
			return invalidConfigError(fmt.Errorf("%s asks for %s, which a SpiderReservedIP keeps from pods: choose another one, or remove it there", c.From, c.Addr))
		}
	}
	return nil
}

// lossReasonByAddress records why a pod can no longer use each address, after the pod has moved to another node or
// network.
type lossReasonByAddress map[netip.Addr]string

// addressFitsThisNodeFunc returns the function for [lease.Request.Fits], which decides whether a pod that
// moved to this node keeps an address. The pod loses the address if its pool does not serve this node or the
// pod's network, as with one network per rack. The reason is then added to lossReasons. An address of a
// deleted pool is kept. The result is nil unless the addresses are pinned to the pod's name: a virtual
// machine keeps its address wherever it runs.
func (a *Agent) addressFitsThisNodeFunc(in *selection.Input, lossReasons lossReasonByAddress) func(netip.Addr, json.RawMessage) bool {
	if !in.Decoded.Identity.KeepsAddressesByPodName() {
		return nil
	}
	return func(addr netip.Addr, stored json.RawMessage) bool {
		was, err := cluster.DecodeAddressConfig(stored)
		if err != nil {
			return true
		}
		pool, ok := a.pools.findPoolOfAddress(addr, was.Pool)
		if !ok {
			return true
		}
		reason := cmp.Or(in.OutOfPlace(pool), in.OutOfPart(pool, addr))
		if reason != "" {
			lossReasons[addr] = fmt.Sprintf("pool %s %s", pool.Name, reason)
		}
		return reason == ""
	}
}
