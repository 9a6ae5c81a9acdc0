package endpoints

import (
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

// RepairAll enqueues the endpoints that differ from what the journal and the node's pods
// say, as far as the view knows them. It makes no request. An address that is retained
// here without an endpoint in the view may have one of another node, so its endpoint is
// enqueued too: writing it reads it first.
func (w *Writer) RepairAll() {
	if !w.Pods.HasSynced() || !w.View.isComplete() {
		return
	}
	journal := map[string][]lease.Entry{}
	for _, e := range w.Lessee.Entries() {
		pod := e.Namespace + "/" + e.Owner.PodUID
		journal[pod] = append(journal[pod], e)
		if e.State != lease.Retained || !e.Sticky || !e.PoolKnown() {
			continue
		}
		if _, known := w.View.get(types.NamespacedName{Namespace: e.Namespace, Name: e.Pod}); !known {
			w.Enqueue(e.Namespace, e.Pod)
		}
	}
	for _, pod := range w.Pods.All() {
		if w.needsRepair(pod, shownEntries(journal[pod.Namespace+"/"+identity.UID(pod)])) {
			w.Enqueue(pod.Namespace, pod.Name)
		}
	}
}

// needsRepair reports whether the endpoint of a pod with these entries is known to differ
// from what [Writer.Write] would write.
func (w *Writer) needsRepair(pod *corev1.Pod, entries []lease.Entry) bool {
	id := w.Identities.Of(pod)
	e, ok := w.View.get(types.NamespacedName{Namespace: pod.Namespace, Name: id.Name})
	if ok && len(entries) == 0 && len(w.unused(pod, &e)) > 0 {
		return true
	}
	if id.Kind != "" && (len(entries) == 0 || entries[0].Moved || !cluster.GoesOn(pod)) {
		return false // the endpoint may show the pod to which the virtual machine has migrated
	}
	ok = ok && e.PodUID == string(pod.UID)
	switch {
	case len(entries) == 0 && ok:
		return cluster.Ended(pod) && !e.Sticky
	case len(entries) == 0:
		return w.isUnrecorded(pod)
	case !id.Sticky && w.omits(entries):
		return false
	case !ok, w.isAdopted(pod, entries):
		return true
	}
	want := w.desired(e, pod, entries)
	return !w.isRight(&e, &want)
}

// repair brings the endpoint of a name in order for which the journal has no assigned
// address. pod is this node's pod of the name, nil for none.
func (w *Writer) repair(ctx context.Context, namespace, name string, pod *corev1.Pod) error {
	switch {
	case pod == nil || pod.DeletionTimestamp != nil:
		return w.restore(ctx, namespace, name)
	case cluster.Ended(pod):
		return errors.Join(w.deleteFinished(ctx, pod), w.restore(ctx, namespace, name))
	case len(w.retained(namespace, name)) == 0 && w.isUnrecorded(pod):
		return w.writeFromStatus(ctx, pod)
	}
	return w.restore(ctx, namespace, name)
}

// dropUnused removes the addresses of earlier pods from the endpoint of a pod that runs without any address of this
// node. No ADD has come for it, so nothing else tells the collector. pod may be nil.
func (w *Writer) dropUnused(ctx context.Context, pod *corev1.Pod) error {
	if pod == nil || pod.Status.PodIP == "" || !cluster.GoesOn(pod) || !w.Identities.MayHaveKept(pod) {
		return nil
	}
	id := w.Identities.Of(pod)
	e, err := w.View.Endpoint(ctx, pod.Namespace, id.Name)
	unused := w.unused(pod, &e)
	if err != nil || len(unused) == 0 {
		return cluster.IgnoreNotFound(err)
	}
	if at, err := w.Cluster.PodAt(ctx, pod.Namespace, pod.Name); err != nil || at.UID != string(pod.UID) {
		return cluster.IgnoreNotFound(err)
	}
	if id.Kind != "" {
		if err := w.awaitLater(ctx, pod, &e); err != nil {
			return err
		}
	}
	e.PodUID, e.Node = string(pod.UID), w.Node.Name
	e.Addresses = slices.DeleteFunc(slices.Clone(e.Addresses), func(a lease.EndpointAddress) bool { return slices.Contains(unused, a.Addr) })
	return w.send(ctx, e)
}

// unused returns the addresses of an identity that its pod runs without. The journal has none for the pod.
// If the endpoint was written for this very pod, an earlier Node or another IPAM has served it, unless this node retains
// the address: then it was prepared for an ADD that did not come.
func (w *Writer) unused(pod *corev1.Pod, e *lease.Endpoint) (addrs []netip.Addr) {
	if !e.Sticky || pod.Status.PodIP == "" || !cluster.GoesOn(pod) || !w.Identities.MayHaveKept(pod) || identity.OfEndpoint(e, "").Kind != w.Identities.Of(pod).Kind {
		return nil
	}
	start, retained := w.startOf(pod, nil), w.retained(e.Namespace, e.Pod)
	for _, a := range e.Addresses {
		i := slices.IndexFunc(retained, func(r lease.Entry) bool { return r.Addr == a.Addr })
		if i >= 0 && retained[i].Owner.PodUID == identity.UID(pod) {
			continue // the pod is between two sandboxes
		}
		if (e.PodUID != string(pod.UID) || i >= 0) && start.isWithout(&a) {
			addrs = append(addrs, a.Addr)
		}
	}
	// An earlier pod has done without these too. The collector releases them only by an endpoint of the present pod.
	for _, r := range retained {
		ofEarlierPods := r.Kind == "" && e.PodUID != string(pod.UID) && r.Owner.PodUID != identity.UID(pod)
		if a := addressOf(&r); ofEarlierPods && !e.Has(r.Addr) && start.isWithout(&a) {
			addrs = append(addrs, r.Addr)
		}
	}
	return addrs
}

// deleteFinished deletes the endpoint of a finished pod whose addresses were released.
// The endpoint of an identity stays: the next pod of the name finds the addresses by it.
func (w *Writer) deleteFinished(ctx context.Context, pod *corev1.Pod) error {
	old, err := w.View.Endpoint(ctx, pod.Namespace, pod.Name)
	if err != nil || old.Sticky || old.PodUID != string(pod.UID) {
		return cluster.IgnoreNotFound(err)
	}
	if err := w.View.DeleteEndpoint(ctx, old); err != nil {
		return fmt.Errorf("delete the endpoint of a finished pod: %w", err)
	}
	return nil
}

// restore writes the missing endpoint of an identity whose addresses are retained here.
// Without it, the identity's pod would not find them from another node, and the collector
// would remove the pin. Only addresses whose pin is still there are written. If the
// collector removes a pin right after that check, the endpoint is left without a pin: it
// has no effect then, and is collected.
func (w *Writer) restore(ctx context.Context, namespace, name string) error {
	next := lease.Endpoint{Namespace: namespace, Pod: name, Node: w.Node.Name, Sticky: true}
	retained := w.retained(namespace, name)
	if len(retained) == 0 {
		return nil
	}
	old, err := w.View.Endpoint(ctx, namespace, name)
	_, counted := w.Identities.Counting(old.EndsWith)
	switch {
	case err == nil && old.Node == w.Node.Name && w.View.storesNetworks() && addNetworks(&old, retained):
		return w.send(ctx, old)
	case err == nil && (retained[0].Kind != "" || counted) && old.Node == w.Node.Name:
		// Written unchanged: the controller watches endpoints, and neither virtual machines nor
		// further owners. This event makes it check whether they still need the addresses.
		return w.send(ctx, old)
	case errors.Is(err, lease.ErrNotFound) && retained[0].EndsWith != lease.Reference{}:
		return nil // it has ended with its owner
	case err == nil && !old.Sticky && old.PodUID == retained[0].Owner.PodUID:
		// A StatefulSet had adopted the pod, which ended before its endpoint was written.
		next.Version = old.Version
	case err == nil || !errors.Is(err, lease.ErrNotFound):
		return err
	}
	for _, e := range retained {
		held, err := w.holds(ctx, &e)
		if err != nil {
			return err
		}
		if held {
			next.PodUID = e.Owner.PodUID
			next.Addresses = append(next.Addresses, addressOf(&e))
		}
	}
	if len(next.Addresses) == 0 {
		return nil
	}
	next.EndsWith = retained[0].EndsWith
	next.OwnerKind, next.OwnerName = ownerOfIdentity(&retained[0])
	return w.send(ctx, next)
}

// addNetworks records the networks in an endpoint that an earlier release has recorded in the journal alone. The next
// pod may be on another node. It reports whether there are any.
func addNetworks(e *lease.Endpoint, retained []lease.Entry) (added bool) {
	e.Addresses = slices.Clone(e.Addresses)
	for i, a := range e.Addresses {
		d, err := cluster.DecodeDetail(a.Detail)
		at := slices.IndexFunc(retained, func(r lease.Entry) bool { return r.Addr == a.Addr && r.Network != "" })
		if err == nil && len(a.Detail) > 0 && d.Network == "" && at >= 0 {
			e.Addresses[i].Detail, added = cluster.InNetwork(a.Detail, retained[at].Network, ""), true
		}
	}
	return added
}

// retained returns the entries of addresses that are retained for identities of the name.
func (w *Writer) retained(namespace, name string) []lease.Entry {
	return w.Lessee.Where(func(e *lease.Entry) bool {
		return e.State == lease.Retained && e.Sticky && e.Namespace == namespace && e.Pod == name && e.PoolKnown()
	})
}

// errReleasing is returned while a pin is marked: it will be removed, or unmarked.
var errReleasing = errors.New("the pin of the address is being released")

// holds reports, by a quorum read, whether an entry's address is leased to this node and
// pinned to the entry's identity. It returns errReleasing for a marked pin.
func (w *Writer) holds(ctx context.Context, e *lease.Entry) (bool, error) {
	b, err := w.Cluster.Block(ctx, lease.Name(lease.BlockOf(e.Addr)))
	if err != nil {
		return false, cluster.IgnoreNotFound(err)
	}
	return isHeld(e, &b, w.Node)
}

// isHeld is [Writer.holds] for the block that was read.
func isHeld(e *lease.Entry, b *lease.Block, node lease.Node) (bool, error) {
	pin, ok := b.PinAt(e.Addr)
	if !ok || !pin.Identity.Same(e.Identity()) || !b.LeasedTo(node.UID).Has(lease.Offset(e.Addr)) {
		return false, nil
	}
	if pin.Releasing {
		return false, fmt.Errorf("%s: %w", e.Addr, errReleasing)
	}
	return true, nil
}

// isUnrecorded reports whether the pod's status names an address of a pool that is neither
// in the journal nor in an endpoint. It was assigned before the Node object was recreated,
// and the agent ended before it wrote the endpoint.
func (w *Writer) isUnrecorded(pod *corev1.Pod) bool {
	if pod.Spec.HostNetwork || !cluster.GoesOn(pod) || !w.View.isComplete() {
		return false
	}
	if e, ok := w.View.get(types.NamespacedName{Namespace: pod.Namespace, Name: w.Identities.Of(pod).Name}); ok && e.PodUID == string(pod.UID) {
		return false
	}
	return slices.ContainsFunc(cluster.Told(pod), func(a lease.EndpointAddress) bool {
		return w.mayHave(pod, a) && w.DetailOf(a.Addr) != nil
	})
}

// mayHave reports whether an address in a pod's status or annotation counts.
func (w *Writer) mayHave(pod *corev1.Pod, a lease.EndpointAddress) bool {
	return holder.IsReported(pod, a.Addr) || cluster.HadSandbox(pod) && lease.IsInterface(a.Interface) && (w.Open == nil || w.Open(pod.Namespace, a.Addr))
}

// writeFromStatus writes the endpoint of an unrecorded pod from its status.
func (w *Writer) writeFromStatus(ctx context.Context, pod *corev1.Pod) error {
	var entries []lease.Entry
	for _, a := range cluster.Told(pod) {
		e := holder.EntryOf(pod, w.Identities.Of(pod), a.Interface, a.Addr, w.Now())
		if e.Detail = w.DetailOf(e.Addr); e.Detail == nil || !w.mayHave(pod, a) {
			continue
		}
		b, err := w.Cluster.Block(ctx, lease.Name(lease.BlockOf(e.Addr)))
		if err != nil {
			if cluster.IgnoreNotFound(err) == nil {
				continue
			}
			return err
		}
		if leasedBefore(&e, &b, w.Node) {
			entries = append(entries, e)
		}
	}
	if len(entries) == 0 || !entries[0].Sticky && w.StickyOnly {
		return nil
	}
	return w.put(ctx, pod, entries)
}

// leasedBefore reports whether the block confirms that the entry's pod has its address
// from an earlier Node of this node's name. An address of another network may lie in a
// pool too. An address that this very Node leases may belong to another pod by now, unless
// it is pinned.
func leasedBefore(e *lease.Entry, b *lease.Block, node lease.Node) bool {
	lessee, leased := b.LesseeOf(e.Addr)
	return leased && lessee.Name == node.Name && (lessee.UID != node.UID || e.Sticky) && holder.PinsAllow(e, []lease.Block{*b})
}
