package endpoints

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// dropUngranted removes the requests that were not granted from a draft that is to be written.
//
// A tenant can request any address in an endpoint's spec, and a survey believes an endpoint's status. So a write turns a
// request into a record only if the journal or a pin shows that it was granted. The pod still asks for the others in
// its ADDs.
func (f *facts) dropUngranted(d *draft) (err error) {
	if d.action == put {
		d.Endpoint, err = withoutUngrantedRequests(d.Endpoint, f.blockOf)
	}
	return err
}

// withoutUngrantedRequests returns an endpoint as it may be written. It asks for the block of each request.
func withoutUngrantedRequests(e lease.Endpoint, blockOf func(netip.Addr) (lease.Block, error)) (lease.Endpoint, error) {
	if !e.Sticky || len(e.Requested) == 0 { // The endpoint of a stateless pod has only addresses from the journal.
		return e, nil
	}
	var granted []lease.EndpointAddress
	for _, a := range e.Addresses {
		if slices.Contains(e.Requested, a.Addr) {
			b, err := blockOf(a.Addr)
			if err != nil {
				return e, fmt.Errorf("find out whether the request for %s was granted: %w", a.Addr, err)
			}
			id := identity.OfEndpoint(&e, a.Interface)
			if pin, _ := b.PinAt(a.Addr); !pin.Identity.Same(id) && pin.Identity != id.Waiting() {
				continue
			}
		}
		granted = append(granted, a)
	}
	e.Addresses, e.Requested = granted, nil
	return e, nil
}

// dropAssumed gives up the assumed addresses of a running pod that no sandbox has, by the same rule as after the pod's ADDs.
//
// The endpoint of a starting pod also lists the addresses of networks that the pod has lost. If the journal is lost meanwhile,
// the agent has to assume that the pod has them all. A tenant can write the pod's report, so only the sandboxes refute that.
func (f *facts) dropAssumed(d *draft) error {
	if !f.canSearchSandboxes || !cluster.PodAtOf(f.pod).Started || !d.Sticky || !f.namesPod(&d.Endpoint) || f.readiness != nil {
		return nil
	}
	journal := f.where(f.isOfPod)
	assumed := f.assumedAddresses(d, journal)
	if len(assumed) == 0 {
		return nil
	}
	sought := slices.Clone(assumed)
	for _, a := range d.Addresses {
		if dra.IsInterface(a.Interface) && !slices.Contains(sought, a.Addr) {
			sought = append(sought, a.Addr)
		}
	}
	found, err := f.inSandboxes.get(sought...)
	if err != nil {
		return err
	}
	progress := f.addProgress(f.entries)
	for _, a := range d.Addresses {
		if slices.Contains(found, a.Addr) {
			progress.missingAddresses[a.Interface] = 0
			progress.allNICsHaveAsked = progress.allNICsHaveAsked || dra.IsInterface(a.Interface)
		}
	}
	d.drop(func(a lease.EndpointAddress) bool {
		j := f.entryAt(a.Addr)
		wasAnswered := f.isOfPod(j) && !j.SandboxUnknown()
		return slices.Contains(assumed, a.Addr) && !wasAnswered && progress.podNoLongerNeedsAddress(&a)
	})
	d.unassign = slices.DeleteFunc(journal, func(j lessee.Entry) bool {
		return !slices.Contains(assumed, j.Addr) || d.Has(j.Addr) || slices.Contains(found, j.Addr)
	})
	return nil
}

// assumedAddresses returns the kept addresses of a pod that neither an ADD nor the pod's report shows. Only the pod's
// entries in the journal still have those that an ADD has replaced.
func (f *facts) assumedAddresses(d *draft, journal []lessee.Entry) (assumed []netip.Addr) {
	reported := lease.Endpoint{Addresses: cluster.ReportedAddresses(f.pod)}
	for _, a := range d.Addresses {
		if j := f.entryAt(a.Addr); !reported.Has(a.Addr) && (j.State != lessee.Assigned || j.SandboxUnknown()) {
			assumed = append(assumed, a.Addr)
		}
	}
	for _, j := range journal {
		replaces := func(other lessee.Entry) bool { return other.Owner == j.Owner && other.Answered() }
		if j.Sticky && j.Phase == lessee.PhaseSandboxUnknown && !reported.Has(j.Addr) && !d.Has(j.Addr) && slices.ContainsFunc(journal, replaces) {
			assumed = append(assumed, j.Addr)
		}
	}
	return assumed
}

// dropLost removes the addresses that the pod has lost. An address stays only while the journal or its IPBlock shows that
// the pod has it. A pod's annotations may decide which pinned addresses are kept, but never keep one that is released.
// An endpoint without addresses stays, because the controller recreates a deleted one with its last content.
func (f *facts) dropLost(d *draft) error {
	if d.action == remove || !f.mayListLostAddress(d) {
		return nil
	}
	// The endpoint is read before the blocks, because a pin is written before the endpoint that names it.
	if _, err := f.read.get(); err != nil || !f.namesPod(&d.Endpoint) {
		return err
	}
	var lost []netip.Addr
	for i, evidence := range holder.EvidenceFromEndpoint(&d.Endpoint) {
		fate := f.fateByJournal(d, &d.Addresses[i])
		if fate == needsBlock {
			b, err := f.blockOf(evidence.Addr)
			if err != nil {
				return err
			}
			switch {
			case isFromEarlierNode(evidence.Addr, &b, f.node):
			case !d.Sticky && !cluster.HasSandbox(f.pod): // A pin then shows at most that the pod waits for the address.
				fate = dropped
			case isPinnedFor(&evidence, &b):
				if f.stored.Has(evidence.Addr) { // The pin stays as long as the endpoint lists the address.
					d.confirmed = append(d.confirmed, evidence.Addr)
				}
			case !mayUseWithoutPin(f.pod, evidence.Addr, &b):
				fate = dropped
			}
		}
		if fate == dropped {
			lost = append(lost, evidence.Addr)
		}
	}
	d.drop(func(a lease.EndpointAddress) bool { return slices.Contains(lost, a.Addr) })
	if f.hasUnansweredUpdate {
		d.action = put
	}
	return nil
}

// mayListLostAddress reports whether the journal does not bear out a draft, or an unanswered update may still change the
// endpoint of a stateless pod.
func (f *facts) mayListLostAddress(d *draft) bool {
	return !d.Sticky && f.hasUnansweredUpdate && d.action != put ||
		slices.ContainsFunc(d.Addresses, func(a lease.EndpointAddress) bool { return f.fateByJournal(d, &a) != stays })
}

// fateByJournal drops an address of the pod's own endpoint that the journal shows as released. A pod that keeps its
// addresses may still ask for any of them until it runs or ends.
func (f *facts) fateByJournal(d *draft, a *lease.EndpointAddress) fate {
	mayStillAsk := d.Sticky && f.pod.Status.PodIP == "" && !cluster.HasTerminalPhase(f.pod)
	if !f.namesPod(&d.Endpoint) || mayStillAsk || errors.Is(f.readiness, lessee.ErrNotStarted) {
		return stays
	}
	e := f.entryAt(a.Addr)
	isOwn := f.isOfPod(e) || e.Sticky && e.Identity().Same(identity.OfEndpoint(&d.Endpoint, a.Interface))
	isHeld := e.State == lessee.Assigned || e.State == lessee.Retained || e.State == lessee.Placing
	_, lacksSandbox := cluster.NeedsNewSandbox(f.pod) // The pod's status still lists the addresses of the last one.
	switch {
	case isOwn && isHeld:
	case !d.Sticky && (isHeld || e.State == lessee.Cooling):
		return dropped
	case d.action != put && slices.Contains(f.confirmed, a.Addr):
	case f.isSurveyed(a.Addr), !d.Sticky && lacksSandbox:
		return needsBlock
	}
	return stays
}

// isPinnedFor reports whether an address is pinned to the identity of its endpoint, or to the single pod, as one
// from another IPAM is.
func isPinnedFor(e *holder.Evidence, b *lease.Block) bool {
	pin, _ := b.PinAt(e.Addr)
	if pin.Holder().OutlivesPod() {
		return e.IsConfirmedBy(b)
	}
	return pin.Holder().EndsWithPod() && pin.Holder().Key() == e.HolderName()
}

// mayUseWithoutPin reports whether a pod may have an address that neither the journal nor a pin keeps for it.
// That can end at any time, so each repair asks again.
func mayUseWithoutPin(pod *corev1.Pod, addr netip.Addr, b *lease.Block) bool {
	if b.Vacant().Has(lease.Offset(addr)) { // The block may have been deleted by hand.
		return holder.IsInPodStatus(pod, addr) && !cluster.HasTerminalPhase(pod)
	}
	pin, _ := b.PinAt(addr)
	return pin.Holder().Kind == lease.HolderSeveralPods
}

// isFromEarlierNode reports whether the agent of an earlier Node of this name may have assigned an address.
func isFromEarlierNode(addr netip.Addr, b *lease.Block, node lease.Node) bool {
	pin, _ := b.PinAt(addr)
	lessee, _ := b.LesseeOf(addr)
	return lessee.Name == node.Name && lessee.UID != node.UID && !pin.Holder().OutlivesPod()
}
