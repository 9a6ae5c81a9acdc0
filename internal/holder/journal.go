package holder

import (
	"cmp"
	"encoding/json"
	"iter"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// JournalRebuilder rebuilds the journal of a node that has lost it, from the status and the endpoints of the
// node's pods. Both keep naming an address after it was released, so several pods may appear to have one address.
type JournalRebuilder struct {
	// Blocks lists the blocks in which Node has a lease.
	Node   lease.Node
	Blocks []lease.Block
	// DetailOf returns the detail of an address according to the pool that contains it, or nil.
	DetailOf func(netip.Addr) json.RawMessage
	// IsOpen answers [IsOpen] from the node's caches. If it is nil, all addresses are open.
	IsOpen func(namespace string, addr netip.Addr) bool
	Now    time.Time

	all []candidate
}

// candidate is the entry of an address that a pod has according to its status or its endpoint.
type candidate struct {
	entry    lease.Entry
	evidence Evidence
	// listed is set if the pod's status names the address, even if the pod has no sandbox.
	listed bool
	// endsWithPod is set if the address is in an endpoint that is deleted with its pod.
	endsWithPod bool
}

// Add adds the addresses of a pod. e is the endpoint of its identity, which an earlier pod of the same name
// may have left.
func (j *JournalRebuilder) Add(pod *corev1.Pod, id identity.Identity, e *lease.Endpoint) {
	of := j.candidates(pod, id, e)
	for i := range of {
		of[i].followPin(pod, j.Blocks)
	}
	of = slices.DeleteFunc(of, func(c candidate) bool { return !PinsAllow(&c.entry, j.Blocks) || !j.isLeased(c.entry.Addr) })
	chooseDetails(of)
	j.all = append(j.all, of...)
}

// Contested returns the evidence for the addresses that several pods appear to have, so that the caller can
// set PodEnded. An uncontested pod keeps its address even if it has ended, because its sandbox may still exist.
func (j *JournalRebuilder) Contested() iter.Seq[*Evidence] {
	count := map[netip.Addr]int{}
	for _, c := range j.all {
		count[c.entry.Addr]++
	}
	return func(yield func(*Evidence) bool) {
		for i := range j.all {
			if c := &j.all[i]; count[c.entry.Addr] > 1 && !yield(&c.evidence) {
				return
			}
		}
	}
}

// Entries returns the entry of each address in use, for the pod with the best evidence.
func (j *JournalRebuilder) Entries() (entries []lease.Entry) {
	slices.SortStableFunc(j.all, func(x, y candidate) int {
		return cmp.Or(x.entry.Addr.Compare(y.entry.Addr), Compare(x.evidence, y.evidence))
	})
	for _, c := range j.all {
		if len(entries) == 0 || entries[len(entries)-1].Addr != c.entry.Addr {
			entries = append(entries, c.entry)
		}
	}
	return entries
}

// isLeased reports whether the node leases an address in one of the blocks.
func (j *JournalRebuilder) isLeased(addr netip.Addr) bool {
	return slices.ContainsFunc(j.Blocks, func(b lease.Block) bool {
		return b.Prefix().Contains(addr) && b.LeasedTo(j.Node.UID).Has(lease.Offset(addr))
	})
}

// candidates returns the addresses that a pod's endpoint or status lists.
func (j *JournalRebuilder) candidates(pod *corev1.Pod, id identity.Identity, e *lease.Endpoint) (all []candidate) {
	status := cluster.Told(pod)
	_, noSandbox := cluster.WithoutSandbox(pod) // The status then lists the last sandbox's addresses.
	add := func(ifname string, addr netip.Addr, detail json.RawMessage, listed, endsWithPod bool, version string) {
		c := candidate{entry: EntryOf(pod, id, ifname, addr, j.Now), listed: listed, endsWithPod: endsWithPod}
		c.entry.Detail = detail
		unverified := version == "" && !IsReported(pod, addr)
		if unverified && !j.acceptsUnverified(pod, ifname, addr) {
			return
		}
		c.evidence = Evidence{
			Addr: addr, Holder: lease.Holder{Kind: lease.HolderPod, Namespace: pod.Namespace, Name: pod.Name}, PodUID: string(pod.UID),
			InStatus: listed && !noSandbox, Unverified: unverified, Version: version,
		}
		all = append(all, c)
	}
	for _, a := range e.Addresses {
		// An earlier sandbox may have had the address on another interface.
		i := slices.IndexFunc(status, func(s lease.EndpointAddress) bool { return s.Addr == a.Addr && s.Interface == a.Interface })
		if i >= 0 {
			status = slices.Delete(status, i, i+1)
		}
		// The endpoint of an earlier pod counts only for addresses that this pod's status
		// names too. It supplies their detail, even if their pool was deleted since.
		if i >= 0 || e.PodUID == string(pod.UID) {
			add(a.Interface, a.Addr, a.Detail, i >= 0, !e.Sticky, e.Version)
		}
	}
	for _, s := range status {
		add(s.Interface, s.Addr, j.DetailOf(s.Addr), true, false, "")
	}
	return all
}

// acceptsUnverified reports whether an address counts that only the pod's annotation lists. A mirror pod
// without a sandbox may be a forgery.
func (j *JournalRebuilder) acceptsUnverified(pod *corev1.Pod, ifname string, addr netip.Addr) bool {
	mayBeForged := identity.IsMirror(pod) && !cluster.HadSandbox(pod)
	if mayBeForged || !lease.IsInterface(ifname) {
		return false
	}
	return j.IsOpen == nil || j.IsOpen(pod.Namespace, addr)
}

// chooseDetails decides between two addresses of one IP family on one interface, one of which is from an
// earlier sandbox. The interface keeps the address that the status lists. If the status lists both, it keeps
// the first, because the kubelet's addresses come before Multus' addresses. The other address may be in use
// too. It stays assigned until the pod ends, but loses its detail, so that no ADD is answered with it.
func chooseDetails(ofPod []candidate) {
	for i := range ofPod {
		better := &ofPod[i]
		if !better.entry.PoolKnown() {
			continue
		}
		for j := range ofPod {
			e, listed := &ofPod[j].entry, ofPod[j].evidence.InStatus
			worse := better.evidence.InStatus
			if listed == better.evidence.InStatus {
				worse = i < j
			}
			if worse && e.Owner == better.entry.Owner && e.Addr.Is4() == better.entry.Addr.Is4() {
				e.Detail = nil
			}
		}
	}
}

// EntryOf returns the journal entry of a pod's address whose sandbox is unknown.
func EntryOf(pod *corev1.Pod, id identity.Identity, ifname string, addr netip.Addr, now time.Time) lease.Entry {
	return lease.Entry{
		Addr: addr, State: lease.Assigned, Since: now,
		Owner: lease.Owner{PodUID: identity.UID(pod), Interface: ifname}, Container: lease.UnknownSandbox,
		Namespace: pod.Namespace, Pod: id.Name, Kind: id.Kind, Bearer: id.Pod, Sticky: id.Sticky, EndsWith: id.EndsWith,
	}
}

// followPin gives the entry the identity under which the pod has got the address. The pod's labels and owners may have
// changed since, so the pin decides: without one the pod had no identity, or [lease.Lessee.Adopt] has not pinned the address
// yet. The pin of a virtual machine needs no entry, because it records the pod.
func (c *candidate) followPin(pod *corev1.Pod, blocks []lease.Block) {
	isPodsOwn := c.listed || c.endsWithPod
	if !isPodsOwn || PinsAllow(&c.entry, blocks) {
		return
	}
	for _, sticky := range []bool{false, true} {
		e := c.entry
		e.Pod, e.Kind, e.Bearer, e.Sticky = pod.Name, "", "", sticky
		if PinsAllow(&e, blocks) {
			c.entry = e
		}
	}
}

// PinsAllow reports whether one of the blocks has the entry's address, and the address is either unpinned
// and not sticky, or pinned to the entry's identity.
func PinsAllow(e *lease.Entry, blocks []lease.Block) bool {
	for i := range blocks {
		if blocks[i].Prefix().Contains(e.Addr) {
			pin, pinned := blocks[i].PinAt(e.Addr)
			if !pinned || !pin.Holder().OutlivesPod() {
				return !e.Sticky
			}
			return e.Sticky && pin.Identity.Same(e.Identity())
		}
	}
	return false
}
