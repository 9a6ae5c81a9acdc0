package endpoints

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// An address stays in the SpiderEndpoint of a pod only while the journal or its IPBlock shows that the pod has it.
// A pod's annotations may decide which pinned addresses are kept, but never keep one that is released.

// dropLostAddresses removes the addresses that a pod of this node has lost from the SpiderEndpoint of its name.
// An endpoint without addresses stays, because the controller recreates a deleted one with its last content.
func (w *Writer) dropLostAddresses(ctx context.Context, namespace, name string) error {
	pod, ok := w.cachedPod(namespace, name)
	if !ok || !w.mayListLostAddress(pod) {
		return nil
	}
	// The endpoint is read before the blocks, because a pin is written before the endpoint that names it.
	e, err := w.View.Endpoint(ctx, namespace, name)
	if err != nil || e.PodUID != string(pod.UID) {
		return cluster.IgnoreNotFound(err)
	}
	lost, doubtful := w.compareWithJournal(pod, &e)
	for _, evidence := range holder.EvidenceFromEndpoint(&e) {
		if !slices.Contains(doubtful, evidence.Addr) {
			continue
		}
		b, err := w.Cluster.Block(ctx, lease.Name(lease.BlockOf(evidence.Addr)))
		if errors.Is(err, lease.ErrNotFound) {
			b, err = lease.NewBlock(lease.BlockOf(evidence.Addr))
		}
		if err != nil {
			return err
		}
		switch {
		case w.isFromEarlierNode(evidence.Addr, &b):
		case !e.Sticky && !cluster.HasSandbox(pod): // A pin then shows at most that the pod waits for the address.
			lost = append(lost, evidence.Addr)
		case isPinnedFor(&evidence, &b): // The pin stays as long as the endpoint lists the address.
			w.View.markConfirmed(&e, evidence.Addr)
		case mayUseWithoutPin(pod, evidence.Addr, &b):
		default:
			lost = append(lost, evidence.Addr)
		}
	}
	if len(lost) == 0 && w.View.hasNoUnansweredUpdate(nameOf(&e)) {
		return nil
	}
	e.Addresses = slices.DeleteFunc(slices.Clone(e.Addresses), func(a lease.EndpointAddress) bool { return slices.Contains(lost, a.Addr) })
	return w.putEndpoint(ctx, e)
}

// mayListLostAddress reports whether the SpiderEndpoint of a pod's name has to be checked. It makes no request.
func (w *Writer) mayListLostAddress(pod *corev1.Pod) bool {
	name := types.NamespacedName{Namespace: pod.Namespace, Name: pod.Name}
	e, _ := w.View.get(name)
	if !e.Sticky && !w.View.hasNoUnansweredUpdate(name) {
		return true
	}
	lost, doubtful := w.compareWithJournal(pod, &e)
	return len(lost)+len(doubtful) > 0
}

// isRemovalDue reports whether the SpiderEndpoint with this queue key may list an address that a live pod has lost.
// A Service may publish that address, so the write does not wait for a burst of pod starts.
func (w *Writer) isRemovalDue(key string) bool {
	pod, ok := w.Pods.Get(key)
	return ok && cluster.WouldRecreateSandbox(pod) && w.mayListLostAddress(pod)
}

// compareWithJournal returns the addresses of a pod's own SpiderEndpoint that the journal shows as released, and those
// that only their blocks can decide. A pod that keeps its addresses may still ask for any of them until it runs or ends.
func (w *Writer) compareWithJournal(pod *corev1.Pod, e *lease.Endpoint) (lost, doubtful []netip.Addr) {
	mayStillAsk := e.Sticky && pod.Status.PodIP == "" && !cluster.HasTerminalPhase(pod)
	if e.PodUID != string(pod.UID) || mayStillAsk || errors.Is(w.Lessee.Ready(), lease.ErrNotStarted) {
		return nil, nil
	}
	journal := map[netip.Addr]lease.Entry{}
	for _, entry := range w.Lessee.Where(func(entry *lease.Entry) bool { return e.Has(entry.Addr) }) {
		journal[entry.Addr] = entry
	}
	for _, a := range e.Addresses {
		entry := journal[a.Addr]
		isOfPod := entry.Namespace == pod.Namespace && entry.Owner.PodUID == identity.RuntimePodUID(pod)
		isOfIdentity := entry.Sticky && entry.Identity().Same(identity.OfEndpoint(e, a.Interface))
		isOwn := isOfPod || isOfIdentity
		isHeld := entry.State == lease.Assigned || entry.State == lease.Retained || entry.State == lease.Placing
		wasReleased := isHeld || entry.State == lease.Cooling
		switch {
		case isOwn && isHeld:
		case wasReleased && !e.Sticky:
			lost = append(lost, a.Addr)
		case w.View.isConfirmed(e, a.Addr):
		case w.IsSurveyed(a.Addr), !e.Sticky && lacksSandbox(pod):
			doubtful = append(doubtful, a.Addr)
		}
	}
	return lost, doubtful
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
	if b.Claimable().Has(lease.Offset(addr)) { // The block may have been deleted by hand.
		return holder.IsInPodStatus(pod, addr) && !cluster.HasTerminalPhase(pod)
	}
	pin, _ := b.PinAt(addr)
	return pin.Holder().Kind == lease.HolderSeveralPods
}

// isFromEarlierNode reports whether the agent of an earlier Node of this name may have assigned an address.
func (w *Writer) isFromEarlierNode(addr netip.Addr, b *lease.Block) bool {
	pin, _ := b.PinAt(addr)
	lessee, _ := b.LesseeOf(addr)
	return lessee.Name == w.Node.Name && lessee.UID != w.Node.UID && !pin.Holder().OutlivesPod()
}

// lacksSandbox reports whether the kubelet says that a pod has no sandbox. Its status still lists the last one's addresses.
func lacksSandbox(pod *corev1.Pod) bool {
	_, lacks := cluster.NeedsNewSandbox(pod)
	return lacks
}
