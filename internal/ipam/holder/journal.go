package holder

import (
	"cmp"
	"encoding/json"
	"iter"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// JournalRebuilder rebuilds the lost journal of a node from the status and the SpiderEndpoints of the node's
// pods. These sources may still list an address after it was released, so several pods may appear to have one
// address.
type JournalRebuilder struct {
	// Blocks lists the blocks in which Node has a lease, and those with addresses of its virtual machines.
	Node   lease.Node
	Blocks []lease.Block
	// DetailOf returns the pool name, gateway and routes to store with an address, as JSON. It returns nil if
	// no pool contains the address.
	DetailOf func(netip.Addr) json.RawMessage
	// NamespaceMayUse reports from the node's caches whether the pods of a namespace may use an address. If
	// it is nil, every namespace may use every address.
	NamespaceMayUse func(namespace string, addr netip.Addr) bool
	Now             time.Time

	all []journalEntryCandidate
}

// journalEntryCandidate is a possible journal entry for an address that a pod's status or SpiderEndpoint lists.
type journalEntryCandidate struct {
	entry    lessee.Entry
	evidence Evidence
	// listed is set if the pod's status names the address, even if the pod has no sandbox.
	listed bool
	// endsWithPod is set if the address is in an endpoint that is deleted with its pod.
	endsWithPod bool
}

// AddPod collects the addresses of a pod as possible journal entries. e is the SpiderEndpoint of the pod's name
// or virtual machine. An earlier pod may have written e.
func (j *JournalRebuilder) AddPod(pod *corev1.Pod, id identity.Identity, e *lease.Endpoint) {
	if cluster.AwaitsFirstPod(e) {
		e = &lease.Endpoint{} // Such an endpoint is a request, and no evidence.
	}
	of := j.entryCandidatesForPod(pod, id, e)
	for i := range of {
		c := &of[i]
		c.matchOwnerToPin(pod, j.Blocks)
		c.entry.Moved = cluster.WouldRecreateSandbox(pod) && j.hasMigrationTakenLease(&c.entry)
		// A pod from a backup, or from the manifest of another pod, carries that pod's network-status annotation until
		// its own first sandbox is complete.
		if mayBeCopied := c.evidence.Unverified && !c.entry.Sticky && !cluster.HadSandbox(pod); mayBeCopied {
			// The pod may have a sandbox that its kubelet has not reported yet, so the address stays assigned.
			// But a pod that runs with it goes first, and only an ADD that asks for this very address gets it.
			c.evidence.InStatus, c.entry.Detail = false, nil
		}
	}
	of = slices.DeleteFunc(of, func(c journalEntryCandidate) bool {
		isOfThisNode := c.entry.Moved || slices.ContainsFunc(j.Blocks, func(b lease.Block) bool {
			return b.Prefix().Contains(c.entry.Addr) && b.LeasedTo(j.Node.UID).Has(lease.Offset(c.entry.Addr))
		})
		return !isOfThisNode || !EntryAgreesWithPins(&c.entry, j.Blocks)
	})
	demoteEarlierSandboxAddresses(of)
	j.all = append(j.all, of...)
}

// ConflictingEvidence yields one Evidence for each pod that appears to share an address with another pod. The
// caller sets PodEnded in each, so that a live pod wins the address. A pod without a rival keeps its address
// even if it has ended, because its sandbox may still exist.
func (j *JournalRebuilder) ConflictingEvidence() iter.Seq[*Evidence] {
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

// Entries returns one journal entry for each address in use. If several pods appear to have an address,
// [CompareCredibility] picks the pod.
func (j *JournalRebuilder) Entries() (entries []lessee.Entry) {
	slices.SortStableFunc(j.all, func(x, y journalEntryCandidate) int {
		return cmp.Or(x.entry.Addr.Compare(y.entry.Addr), CompareCredibility(x.evidence, y.evidence))
	})
	for _, c := range j.all {
		if len(entries) == 0 || entries[len(entries)-1].Addr != c.entry.Addr {
			entries = append(entries, c.entry)
		}
	}
	return entries
}

// hasMigrationTakenLease reports whether the pin of an address records the entry's pod, although the lease has left
// the pod's node. The node needs the entry to take the lease back if the migration fails.
func (j *JournalRebuilder) hasMigrationTakenLease(e *lessee.Entry) bool {
	return slices.ContainsFunc(j.Blocks, func(b lease.Block) bool {
		pin, _ := b.PinAt(e.Addr)
		lessee, _ := b.LesseeOf(e.Addr)
		return pin.Bearers.Has(lease.Bearer{Name: e.Bearer, UID: e.Owner.PodUID}) && lessee.Name != j.Node.Name
	})
}

func (j *JournalRebuilder) entryCandidatesForPod(pod *corev1.Pod, id identity.Identity, e *lease.Endpoint) (all []journalEntryCandidate) {
	status := cluster.ReportedAddresses(pod)
	_, noSandbox := cluster.NeedsNewSandbox(pod) // The status then lists the last sandbox's addresses.
	add := func(ifname string, addr netip.Addr, detail json.RawMessage, listed, endsWithPod bool, version string) {
		c := journalEntryCandidate{entry: NewJournalEntry(pod, id, ifname, addr, j.Now), listed: listed, endsWithPod: endsWithPod}
		c.entry.Detail = detail
		inOwnEndpoint := version != "" && e.PodUID == string(pod.UID)
		unverified := !inOwnEndpoint && !IsInPodStatus(pod, addr)
		if unverified && version == "" && !j.trustsAnnotationAddress(pod, ifname, addr) {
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
		// If an earlier pod wrote the endpoint, only the addresses that this pod's status lists too are used.
		// The endpoint supplies their pool, gateway and routes, even if the pool was deleted since.
		if i >= 0 || e.PodUID == string(pod.UID) {
			add(a.Interface, a.Addr, a.Detail, i >= 0, !e.Sticky, e.Version)
		}
	}
	for _, s := range status {
		add(s.Interface, s.Addr, j.DetailOf(s.Addr), true, false, "")
	}
	return all
}

// trustsAnnotationAddress reports whether to believe an address that only the pod's network-status annotation lists.
// A tenant can write that annotation.
func (j *JournalRebuilder) trustsAnnotationAddress(pod *corev1.Pod, ifname string, addr netip.Addr) bool {
	mayBeForged := identity.IsMirrorPod(pod) && !cluster.HadSandbox(pod)
	if mayBeForged || !lease.IsInterface(ifname) {
		return false
	}
	return j.NamespaceMayUse == nil || j.NamespaceMayUse(pod.Namespace, addr)
}

// demoteEarlierSandboxAddresses handles an interface with two addresses of one IP family, one of them from an
// earlier sandbox. The interface keeps the address that the pod's status lists. If the status lists both, the
// first wins, because the kubelet's addresses come before Multus' addresses.
//
// The losing address may be in use too, so it stays assigned until the pod ends. But its Detail (pool,
// gateway and routes) is cleared, so that no CNI ADD is answered with it.
func demoteEarlierSandboxAddresses(podCandidates []journalEntryCandidate) {
	for i := range podCandidates {
		better := &podCandidates[i]
		if !better.entry.PoolKnown() {
			continue
		}
		for j := range podCandidates {
			e, listed := &podCandidates[j].entry, podCandidates[j].evidence.InStatus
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

// NewJournalEntry returns a journal entry that assigns an address to a pod. The entry's sandbox ID is set to
// unknown.
func NewJournalEntry(pod *corev1.Pod, id identity.Identity, ifname string, addr netip.Addr, now time.Time) lessee.Entry {
	e := lessee.Entry{
		Addr: addr, Since: now,
		Owner: lessee.Owner{PodUID: identity.RuntimePodUID(pod), Interface: ifname}, Container: lessee.UnknownSandbox,
		Namespace: pod.Namespace, Pod: id.Name, Kind: id.Kind, Bearer: id.Pod, Sticky: id.Sticky, EndsWith: id.EndsWith,
	}
	e.Enter(lessee.PhaseSandboxUnknown)
	return e
}

// matchOwnerToPin corrects whom the journal entry assigns its address to, so that the entry agrees with the
// address's pin. The pin decides, because the pod's labels and owners may have changed since the pod got the
// address. Without a pin, the address ends with the pod: either it always did, or [lessee.Lessee.Adopt] has
// not pinned it yet. An address pinned to a virtual machine needs no entry, because the pin records the pod.
func (c *journalEntryCandidate) matchOwnerToPin(pod *corev1.Pod, blocks []lease.Block) {
	isPodsOwn := c.listed || c.endsWithPod
	if !isPodsOwn || EntryAgreesWithPins(&c.entry, blocks) {
		return
	}
	for _, sticky := range []bool{false, true} {
		e := c.entry
		e.Pod, e.Kind, e.Bearer, e.Sticky = pod.Name, "", "", sticky
		if EntryAgreesWithPins(&e, blocks) {
			c.entry = e
		}
	}
}

// EntryAgreesWithPins reports whether a journal entry agrees with the pins in blocks. An address that
// outlives its pod must be pinned to the entry's pod name or virtual machine. Any other address must have no
// pin that outlives a pod. The result is false if no block contains the address.
func EntryAgreesWithPins(e *lessee.Entry, blocks []lease.Block) bool {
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
