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
// node's pods. Both keep naming an address after it was released, so several pods may claim one address.
type JournalRebuilder struct {
	// Node is the node, and Blocks are those in which it leases.
	Node   lease.Node
	Blocks []lease.Block
	// DetailOf returns the detail of an address by the pool that has it, nil for none.
	DetailOf func(netip.Addr) json.RawMessage
	// IsOpen is [IsOpen] by the node's caches. If it is nil, all addresses are open.
	IsOpen func(namespace string, addr netip.Addr) bool
	Now    time.Time

	found []candidate
}

// candidate is the entry of an address that a pod has according to its status or its endpoint.
type candidate struct {
	entry lease.Entry
	claim Evidence
	// told is set if the pod's status names the address, also one without a sandbox.
	told bool
	// plain is set if the address is in an endpoint that goes with its pod.
	plain bool
}

// Add adds the addresses of a pod. e is the endpoint of its identity, which may be that of an earlier pod
// of the name.
func (j *JournalRebuilder) Add(pod *corev1.Pod, id identity.Identity, e *lease.Endpoint) {
	of := j.candidates(pod, id, e)
	for i := range of {
		of[i].followPin(pod, j.Blocks)
	}
	of = slices.DeleteFunc(of, func(c candidate) bool { return !PinsAllow(&c.entry, j.Blocks) || !j.leases(c.entry.Addr) })
	chooseDetails(of)
	j.found = append(j.found, of...)
}

// Contested returns the claims on addresses that several pods claim. Whether a pod is over may be
// set in them. A pod that is the only one keeps the address even if it has ended: its sandbox may exist.
func (j *JournalRebuilder) Contested() iter.Seq[*Evidence] {
	count := map[netip.Addr]int{}
	for _, c := range j.found {
		count[c.entry.Addr]++
	}
	return func(yield func(*Evidence) bool) {
		for i := range j.found {
			if c := &j.found[i]; count[c.entry.Addr] > 1 && !yield(&c.claim) {
				return
			}
		}
	}
}

// Entries returns the entry of each address in use: that of the best claim.
func (j *JournalRebuilder) Entries() (entries []lease.Entry) {
	slices.SortStableFunc(j.found, func(x, y candidate) int {
		return cmp.Or(x.entry.Addr.Compare(y.entry.Addr), Compare(x.claim, y.claim))
	})
	for _, c := range j.found {
		if len(entries) == 0 || entries[len(entries)-1].Addr != c.entry.Addr {
			entries = append(entries, c.entry)
		}
	}
	return entries
}

// leases reports whether the node leases an address in one of the blocks.
func (j *JournalRebuilder) leases(addr netip.Addr) bool {
	return slices.ContainsFunc(j.Blocks, func(b lease.Block) bool {
		return b.Prefix().Contains(addr) && b.LeasedTo(j.Node.UID).Has(lease.Offset(addr))
	})
}

// candidates returns the addresses that a pod has by its endpoint and by its status.
func (j *JournalRebuilder) candidates(pod *corev1.Pod, id identity.Identity, e *lease.Endpoint) (all []candidate) {
	status := cluster.Told(pod)
	_, noSandbox := cluster.WithoutSandbox(pod) // the status names the addresses of the last one
	add := func(ifname string, addr netip.Addr, detail json.RawMessage, told, plain bool, version string) {
		c := candidate{entry: EntryOf(pod, id, ifname, addr, j.Now), told: told, plain: plain}
		c.entry.Detail = detail
		hearsay := version == "" && !IsReported(pod, addr)
		if hearsay && (identity.IsMirror(pod) && !cluster.HadSandbox(pod) || !lease.IsInterface(ifname) || j.IsOpen != nil && !j.IsOpen(pod.Namespace, addr)) {
			return
		}
		c.claim = Evidence{
			Addr: addr, Holder: lease.Identity{Namespace: pod.Namespace, Pod: pod.Name}, PodUID: string(pod.UID),
			InStatus: told && !noSandbox, Unverified: hearsay, Version: version,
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
		// names too. It has their detail, also if their pool was deleted since.
		if i >= 0 || e.PodUID == string(pod.UID) {
			add(a.Interface, a.Addr, a.Detail, i >= 0, !e.Sticky, e.Version)
		}
	}
	for _, s := range status {
		add(s.Interface, s.Addr, j.DetailOf(s.Addr), true, false, "")
	}
	return all
}

// chooseDetails decides which address an interface keeps if a pod has two candidates of one
// IP family for it, of which one is from an earlier sandbox: the one that the status names,
// or the first of two that it names, because Multus' addresses come second. The other may
// be in use too. It stays assigned until the pod ends, but without detail, so that no ADD
// is answered with it.
func chooseDetails(ofPod []candidate) {
	for i := range ofPod {
		better := &ofPod[i]
		if !better.entry.PoolKnown() {
			continue
		}
		for j := range ofPod {
			e, told := &ofPod[j].entry, ofPod[j].claim.InStatus
			worse := better.claim.InStatus && !told || better.claim.InStatus == told && i < j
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
	if !c.told && !c.plain || PinsAllow(&c.entry, blocks) {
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

// PinsAllow reports whether one of the blocks has the entry's address, and its pin, if any,
// is that of the entry's identity.
func PinsAllow(e *lease.Entry, blocks []lease.Block) bool {
	for i := range blocks {
		if blocks[i].Prefix().Contains(e.Addr) {
			pin, pinned := blocks[i].PinAt(e.Addr)
			pinned = pinned && pin.Identity.Lasts() // no identity owns it otherwise
			return pinned == e.Sticky && (!pinned || pin.Identity.Same(e.Identity()))
		}
	}
	return false
}
