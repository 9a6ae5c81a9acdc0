package endpoints

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// repairPeriod is how often the known endpoints are compared with the journal and the
// node's pods.
const repairPeriod = 30 * time.Second

// EnqueueOutdated enqueues the cached SpiderEndpoints that disagree with the journal or the node's pods. It makes
// no API request. It also enqueues each uncached SpiderEndpoint whose address this node retains for a later
// pod. Another node may have written such an object, so the write fetches it first.
func (w *Writer) EnqueueOutdated() {
	if !w.Pods.HasSynced() || !w.View.isCacheFilled() {
		return
	}
	journal := map[string][]lease.Entry{}
	for _, e := range w.Lessee.Entries() {
		pod := e.Namespace + "/" + e.Owner.PodUID
		journal[pod] = append(journal[pod], e)
		if e.State != lease.Retained || !e.Sticky {
			continue
		}
		if _, known := w.View.get(types.NamespacedName{Namespace: e.Namespace, Name: e.Pod}); !known {
			w.Enqueue(e.Namespace, e.Pod)
		}
	}
	for _, e := range w.View.all() {
		if w.namesAbsentPod(&e) {
			w.Enqueue(e.Namespace, e.Pod)
		}
	}
	for _, pod := range w.Pods.All() {
		entries := journal[pod.Namespace+"/"+identity.RuntimePodUID(pod)]
		if _, assumed := w.assumedAddresses(pod, entries); len(assumed) > 0 || w.mayListLostAddress(pod) || w.needsRepair(pod, entriesForEndpoint(entries)) {
			w.Enqueue(pod.Namespace, pod.Name)
		}
	}
}

// needsRepair reports whether the endpoint of a pod with these entries is known to differ
// from what [Writer.Write] would write.
func (w *Writer) needsRepair(pod *corev1.Pod, entries []lease.Entry) bool {
	id := w.Identities.IdentityOf(pod)
	e, ok := w.View.get(types.NamespacedName{Namespace: pod.Namespace, Name: id.Name})
	if ok && len(entries) == 0 {
		if _, isOutdated := w.unusedAddresses(pod, &e); isOutdated {
			return true
		}
	}
	mayHaveLeft := len(entries) == 0 || entries[0].Moved || !cluster.WouldRecreateSandbox(pod)
	if id.IsVirtualMachine() && mayHaveLeft {
		return false // The endpoint may name the pod to which the virtual machine has migrated.
	}
	ok = ok && e.PodUID == string(pod.UID)
	switch {
	case len(entries) == 0 && ok:
		return cluster.HasTerminalPhase(pod) && !e.Sticky
	case len(entries) == 0:
		return w.podHasUnrecordedAddress(pod) || w.mayWaitForDeclinedAddress(pod)
	case !id.Sticky && w.statelessPodGetsNoEndpoint(entries):
		return false
	case !ok, w.addressesNeedLatePinning(pod, entries):
		return true
	}
	want := w.desiredEndpoint(e, pod, entries)
	return !w.isUpToDate(&e, &want)
}

// reconcileWithoutAssignedAddresses reconciles an endpoint for which the journal has no assigned address. pod
// is this node's pod with that name, or nil.
func (w *Writer) reconcileWithoutAssignedAddresses(ctx context.Context, namespace, name string, pod *corev1.Pod) error {
	switch {
	case pod == nil:
		return errors.Join(w.deleteEndpointOfAbsentPod(ctx, namespace, name), w.restoreEndpointOfRetainedAddresses(ctx, namespace, name))
	case pod.DeletionTimestamp != nil:
		return errors.Join(w.deleteEndpointOfLeavingPod(ctx, pod), w.restoreEndpointOfRetainedAddresses(ctx, namespace, name))
	case cluster.HasTerminalPhase(pod):
		return errors.Join(w.deleteEndpointOfFinishedPod(ctx, pod), w.restoreEndpointOfRetainedAddresses(ctx, namespace, name))
	case len(w.entriesOfRetainedAddresses(namespace, name)) == 0 && w.podHasUnrecordedAddress(pod):
		return w.writeFromPodStatus(ctx, pod)
	}
	return w.restoreEndpointOfRetainedAddresses(ctx, namespace, name)
}

// dropUnusedAddresses removes addresses from the SpiderEndpoint of a pod that runs without any address from
// this node. The addresses are left over from earlier pods with the same name. No CNI ADD came for the pod,
// so the garbage collector would not otherwise learn that they are unused. pod may be nil.
func (w *Writer) dropUnusedAddresses(ctx context.Context, pod *corev1.Pod) error {
	if pod == nil || pod.Status.PodIP == "" || !cluster.WouldRecreateSandbox(pod) || !w.Identities.MayInheritAddresses(pod) {
		return nil
	}
	id := w.Identities.IdentityOf(pod)
	e, err := w.View.Endpoint(ctx, pod.Namespace, id.Name)
	unused, isOutdated := w.unusedAddresses(pod, &e)
	if err != nil || !isOutdated {
		return cluster.IgnoreNotFound(err)
	}
	if at, err := w.Cluster.PodAt(ctx, pod.Namespace, pod.Name); err != nil || at.UID != string(pod.UID) {
		return cluster.IgnoreNotFound(err)
	}
	if id.IsVirtualMachine() {
		if err := w.checkNoNewerVirtualMachinePod(ctx, pod, &e); err != nil {
			return err
		}
	}
	e.PodUID = string(pod.UID)
	e.EndsWith = cmp.Or(id.EndsWith, e.EndsWith) // An endpoint from an export has no owner yet, and the collector needs it.
	e.Addresses = slices.DeleteFunc(slices.Clone(e.Addresses), func(a lease.EndpointAddress) bool { return slices.Contains(unused, a.Addr) })
	return w.putEndpoint(ctx, e)
}

// unusedAddresses returns the addresses that are pinned for a running pod, but that the pod does not use. The
// journal must have no assigned address for the pod. If the SpiderEndpoint was written for this very pod, its
// addresses count as used: they came from an earlier Node object or another IPAM. The exception is an address
// that this node retains, because it was prepared for a CNI ADD that never came.
//
// The endpoint is outdated if there are such addresses, or if an earlier pod has given all of them up. The collector
// releases them only once the endpoint names the present pod.
func (w *Writer) unusedAddresses(pod *corev1.Pod, e *lease.Endpoint) (addrs []netip.Addr, isOutdated bool) {
	if !e.Sticky || pod.Status.PodIP == "" || !cluster.WouldRecreateSandbox(pod) || !w.Identities.MayInheritAddresses(pod) ||
		identity.IsMachineEndpoint(e) != w.Identities.IdentityOf(pod).IsVirtualMachine() {
		return nil, false
	}
	start, retained := w.cniAddProgressOf(pod, nil), w.entriesOfRetainedAddresses(e.Namespace, e.Pod)
	isOfThisPod := func(r lease.Entry) bool { return r.Owner.PodUID == identity.RuntimePodUID(pod) }
	for _, a := range e.Addresses {
		i := slices.IndexFunc(retained, func(r lease.Entry) bool { return r.Addr == a.Addr })
		if i >= 0 && isOfThisPod(retained[i]) {
			continue // The pod is between two sandboxes.
		}
		mayBeUnused := e.PodUID != string(pod.UID) || i >= 0
		if mayBeUnused && start.podNoLongerNeedsAddress(&a) {
			addrs = append(addrs, a.Addr)
		}
	}
	// The loop adds addresses that this node retains but that an earlier pod had already stopped using.
	for _, r := range retained {
		ofEarlierPods := !r.BelongsToVirtualMachine() && e.PodUID != string(pod.UID) && !isOfThisPod(r)
		if a := toEndpointAddress(&r); ofEarlierPods && !e.Has(r.Addr) && start.podNoLongerNeedsAddress(&a) {
			addrs = append(addrs, r.Addr)
		}
	}
	isEmptiedByEarlierPod := len(e.Addresses) == 0 && e.PodUID != string(pod.UID)
	isBetweenSandboxes := slices.ContainsFunc(retained, isOfThisPod)
	return addrs, len(addrs) > 0 || isEmptiedByEarlierPod && !isBetweenSandboxes && !w.podHasUnrecordedAddress(pod)
}

// deleteEndpointOfFinishedPod deletes the SpiderEndpoint of a finished pod whose addresses were released. A
// SpiderEndpoint with pinned addresses stays, because the next pod with that name finds its addresses there.
func (w *Writer) deleteEndpointOfFinishedPod(ctx context.Context, pod *corev1.Pod) error {
	old, err := w.View.Endpoint(ctx, pod.Namespace, pod.Name)
	if err != nil || old.Sticky || old.PodUID != string(pod.UID) {
		return cluster.IgnoreNotFound(err)
	}
	if err := w.View.DeleteEndpoint(ctx, old); err != nil {
		return fmt.Errorf("delete the endpoint of a finished pod: %w", err)
	}
	return nil
}

// deleteEndpointOfLeavingPod deletes the SpiderEndpoint of a stateless pod that is being deleted, once this
// node has released its addresses. The pool's status is then up to date when the pod is gone. Kubernetes'
// garbage collector would need more requests for the same, and remains in charge of an endpoint that is not
// cached or has changed.
func (w *Writer) deleteEndpointOfLeavingPod(ctx context.Context, pod *corev1.Pod) error {
	old, known := w.View.get(types.NamespacedName{Namespace: pod.Namespace, Name: pod.Name})
	if !known || old.Sticky || old.PodUID != string(pod.UID) || !w.hasReleasedAddresses(pod, &old) {
		return nil
	}
	if err := w.View.deleteUnlessChanged(ctx, old); err != nil {
		return fmt.Errorf("delete the endpoint of a pod that is being deleted: %w", err)
	}
	return nil
}

// hasReleasedAddresses reports whether a pod without assigned addresses in the journal is known to use no
// address of its SpiderEndpoint. Missing entries do not show that, because a pod may have its addresses from
// another IPAM or an earlier Node object. So either the pod has ended, or the journal shows each
// address in the cool-down that follows its release by this pod.
func (w *Writer) hasReleasedAddresses(pod *corev1.Pod, e *lease.Endpoint) bool {
	uid := identity.RuntimePodUID(pod)
	released := w.Lessee.Where(func(r *lease.Entry) bool { return r.State == lease.Cooling && r.Owner.PodUID == uid && e.Has(r.Addr) })
	return cluster.HasTerminalPhase(pod) || len(released) == len(e.Addresses)
}

// restoreEndpointOfRetainedAddresses recreates a missing SpiderEndpoint from the addresses that this node
// retains for the next pod with that name. Without the object, that pod would not find its addresses from
// another node. Only addresses that are still pinned are
// written. If a pin is removed right after that check, the SpiderEndpoint has no effect, and is
// garbage-collected too.
func (w *Writer) restoreEndpointOfRetainedAddresses(ctx context.Context, namespace, name string) error {
	next := lease.Endpoint{Namespace: namespace, Pod: name, Sticky: true}
	retained := w.entriesOfRetainedAddresses(namespace, name)
	if len(retained) == 0 {
		retained = w.entriesKnownOnlyByPins(namespace, name)
	}
	if len(retained) == 0 {
		return nil
	}
	slices.SortStableFunc(retained, compareByUse)
	latest := &retained[len(retained)-1]
	old, err := w.View.Endpoint(ctx, namespace, name)
	_, counted := w.Identities.OwnerKindListingPods(old.EndsWith)
	ownerUnwatched := latest.BelongsToVirtualMachine() || counted
	switch {
	case err == nil && old.Node == w.Node.Name && w.View.crdStoresNetworkFields() && copyNetworksFromJournal(&old, retained):
		return w.putEndpoint(ctx, old)
	case err == nil && ownerUnwatched && old.Node == w.Node.Name:
		// The SpiderEndpoint is written unchanged to notify the controller, which does not watch virtual
		// machines or custom owner kinds. The controller then checks whether the owner still needs the
		// addresses.
		return w.putEndpoint(ctx, old)
	case errors.Is(err, lease.ErrNotFound) && latest.EndsWith != lease.Reference{}:
		return nil // The endpoint was deleted with its owner.
	case err == nil && !old.Sticky && old.PodUID == latest.Owner.PodUID:
		// A StatefulSet had adopted the pod, which ended before its endpoint was written.
		next.Version = old.Version
	case err == nil || !errors.Is(err, lease.ErrNotFound):
		return err
	}
	for _, e := range retained {
		held, err := w.isLeasedAndPinned(ctx, &e)
		if err != nil {
			return err
		}
		if held {
			next.PodUID = e.Owner.PodUID
			next.Addresses = withAddress(next.Addresses, toEndpointAddress(&e))
		}
	}
	if len(next.Addresses) == 0 {
		return nil
	}
	next.EndsWith = latest.EndsWith
	next.OwnerKind, next.OwnerName = workloadKindAndName(latest)
	return w.putEndpoint(ctx, next)
}

// copyNetworksFromJournal copies network names from journal entries into a SpiderEndpoint, and reports
// whether that changed anything. An earlier Holdfast version stored the names only in the journal. The next
// pod needs them in the SpiderEndpoint, because it may start on another node.
func copyNetworksFromJournal(e *lease.Endpoint, retained []lease.Entry) (added bool) {
	e.Addresses = slices.Clone(e.Addresses)
	for i, a := range e.Addresses {
		d, err := cluster.DecodeAddressConfig(a.Detail)
		at := slices.IndexFunc(retained, func(r lease.Entry) bool { return r.Addr == a.Addr && r.Network != "" })
		if err == nil && len(a.Detail) > 0 && d.Network == "" && at >= 0 {
			e.Addresses[i].Detail, added = cluster.WithUse(a.Detail, cluster.AddressUse{Network: retained[at].Network, PodOrder: d.PodOrder}), true
		}
	}
	return added
}

// entriesOfRetainedAddresses returns the journal entries of the addresses that this node keeps for the next
// pod of this name, or of the virtual machine of this name.
func (w *Writer) entriesOfRetainedAddresses(namespace, name string) []lease.Entry {
	return w.Lessee.Where(func(e *lease.Entry) bool {
		return e.State == lease.Retained && e.Sticky && e.Namespace == namespace && e.Pod == name && e.PoolKnown()
	})
}

// entriesKnownOnlyByPins returns the retained addresses of a name after the loss of the journal, with the settings of their
// pools. Of two pins for one interface and IP version, nothing tells which is the newer one.
func (w *Writer) entriesKnownOnlyByPins(namespace, name string) (entries []lease.Entry) {
	for _, e := range w.journalEntriesByName(namespace, name) {
		if e.State != lease.Retained {
			continue
		}
		if e.Detail = w.DetailOf(e.Addr); e.PoolKnown() {
			entries = append(entries, e)
		}
	}
	return entries
}

// errPinBeingReleased means that a pin is marked for release. The pin will soon be removed or unmarked.
var errPinBeingReleased = errors.New("the pin of the address is being released")

// isLeasedAndPinned reports whether the address of a journal entry is leased to this node, and also pinned to
// the entry's pod name or virtual machine. It uses a quorum read. It returns [errPinBeingReleased] if the pin is
// marked for release.
func (w *Writer) isLeasedAndPinned(ctx context.Context, e *lease.Entry) (bool, error) {
	b, err := w.Cluster.Block(ctx, lease.Name(lease.BlockOf(e.Addr)))
	if err != nil {
		return false, cluster.IgnoreNotFound(err)
	}
	return isLeasedAndPinnedInBlock(e, &b, w.Node)
}

// isLeasedAndPinnedInBlock reports whether the IPBlock b shows the address of a journal entry as leased to node,
// and also as pinned to the entry's pod name or virtual machine. It returns [errPinBeingReleased] if the pin is
// marked for release.
func isLeasedAndPinnedInBlock(e *lease.Entry, b *lease.Block, node lease.Node) (bool, error) {
	pin, ok := b.PinAt(e.Addr)
	if !ok || !pin.Identity.Same(e.Identity()) || !b.LeasedTo(node.UID).Has(lease.Offset(e.Addr)) {
		return false, nil
	}
	if pin.Releasing {
		return false, fmt.Errorf("%s: %w", e.Addr, errPinBeingReleased)
	}
	return true, nil
}

// podHasUnrecordedAddress reports whether the pod's status lists a pool address that is in neither the
// journal nor an endpoint. That happens if the address was assigned before the Node object was recreated, and
// the agent exited before it wrote the endpoint.
func (w *Writer) podHasUnrecordedAddress(pod *corev1.Pod) bool {
	if pod.Spec.HostNetwork || !cluster.WouldRecreateSandbox(pod) || !w.View.isCacheFilled() {
		return false
	}
	if e, ok := w.View.get(types.NamespacedName{Namespace: pod.Namespace, Name: w.Identities.IdentityOf(pod).Name}); ok && e.PodUID == string(pod.UID) {
		return false
	}
	return slices.ContainsFunc(cluster.ReportedAddresses(pod), func(a lease.EndpointAddress) bool {
		return w.isReportedAddressCredible(pod, a) && w.DetailOf(a.Addr) != nil
	})
}

// isReportedAddressCredible reports whether an address from a pod's status or network-status annotation can be
// believed. The status is always trusted. A tenant can write the annotation, so an address from there needs
// two checks: the pod has had a sandbox, and its namespace is allowed to use the address.
func (w *Writer) isReportedAddressCredible(pod *corev1.Pod, a lease.EndpointAddress) bool {
	if holder.IsInPodStatus(pod, a.Addr) {
		return true
	}
	if !cluster.HadSandbox(pod) || !lease.IsInterface(a.Interface) {
		return false
	}
	return w.NamespaceMayUse == nil || w.NamespaceMayUse(pod.Namespace, a.Addr)
}

// writeFromPodStatus builds and writes an endpoint from the pod's status. The agent calls it if neither the
// journal nor an endpoint has the pod's addresses.
func (w *Writer) writeFromPodStatus(ctx context.Context, pod *corev1.Pod) error {
	var entries []lease.Entry
	for _, a := range cluster.ReportedAddresses(pod) {
		e := holder.NewJournalEntry(pod, w.Identities.IdentityOf(pod), a.Interface, a.Addr, w.Now())
		if e.Detail = w.DetailOf(e.Addr); e.Detail == nil || !w.isReportedAddressCredible(pod, a) {
			continue
		}
		b, err := w.Cluster.Block(ctx, lease.Name(lease.BlockOf(e.Addr)))
		if err != nil {
			if cluster.IgnoreNotFound(err) == nil {
				continue
			}
			return err
		}
		if !wasLeasedByEarlierNode(&e, &b, w.Node) {
			continue
		}
		// The annotation may name the address of any other pod of the earlier Node.
		if e.Sticky || holder.IsInPodStatus(pod, a.Addr) {
			entries = append(entries, e)
		}
	}
	if len(entries) == 0 {
		return nil
	}
	if !entries[0].Sticky && w.StickyOnly {
		return nil
	}
	return w.createOrUpdate(ctx, pod, entries)
}

// wasLeasedByEarlierNode reports whether the IPBlock confirms that a pod got its address from an earlier Node
// object with this node's name. The check is needed because an address from another network may happen to lie
// in a pool. If the current Node leases the address, the address counts only if it is pinned: otherwise
// another pod may have it by now.
func wasLeasedByEarlierNode(e *lease.Entry, b *lease.Block, node lease.Node) bool {
	lessee, leased := b.LesseeOf(e.Addr)
	earlierNodeOrPinned := lessee.UID != node.UID || e.Sticky
	return leased && lessee.Name == node.Name && earlierNodeOrPinned && holder.EntryAgreesWithPins(e, []lease.Block{*b})
}
