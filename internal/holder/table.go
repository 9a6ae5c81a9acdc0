package holder

import (
	"cmp"
	"iter"
	"maps"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Table is the result of [Find]: the evidence for each address, with one element for each holder.
type Table struct{ byAddr map[netip.Addr][]Evidence }

// add adds evidence, or merges it into the known evidence for the same holder.
func (t *Table) add(e Evidence) {
	if t.byAddr == nil {
		t.byAddr = map[netip.Addr][]Evidence{}
	}
	known := t.byAddr[e.Addr]
	if i := slices.IndexFunc(known, e.hasSameHolder); i >= 0 {
		known[i].merge(&e)
	} else {
		t.byAddr[e.Addr] = append(known, e)
	}
}

// hasSameHolder compares pod UIDs as well as names, because a virtual machine's pod has a name of its own.
func (e *Evidence) hasSameHolder(other Evidence) bool {
	samePod := e.PodUID != "" && e.PodUID == other.PodUID
	return samePod || e.Name() == other.Name()
}

// merge adds other evidence for the same holder. An identity takes the place of its single pod.
func (e *Evidence) merge(other *Evidence) {
	if !e.Holder.OutlivesPod() && other.Holder.OutlivesPod() {
		e.Holder = other.Holder
	}
	if lease.Newer(other.Version, e.Version) {
		e.Detail, e.Pool, e.Version = other.Detail, other.Pool, other.Version
	}
	e.PodUID, e.Node = cmp.Or(e.PodUID, other.PodUID), cmp.Or(e.Node, other.Node)
	e.Retained, e.Pinned, e.InStatus = e.Retained || other.Retained, e.Pinned || other.Pinned, e.InStatus || other.InStatus
	e.Unverified = e.Unverified && other.Unverified
	e.PodEnded = e.PodEnded && other.PodEnded // The pod that has ended may be an earlier pod of the same name.
}

// Holder returns the best evidence for an address. ok is false if there is none.
func (t *Table) Holder(addr netip.Addr) (best Evidence, ok bool) {
	if len(t.byAddr[addr]) == 0 {
		return best, false
	}
	return slices.MinFunc(t.byAddr[addr], Compare), true
}

// Ranked returns all evidence for an address, the best first.
func (t *Table) Ranked(addr netip.Addr) []Evidence {
	return slices.SortedFunc(slices.Values(t.byAddr[addr]), Compare)
}

// Holders returns each address with its best evidence, in the order of the addresses.
func (t *Table) Holders() iter.Seq2[netip.Addr, Evidence] {
	return func(yield func(netip.Addr, Evidence) bool) {
		for _, addr := range slices.SortedFunc(maps.Keys(t.byAddr), netip.Addr.Compare) {
			if best, _ := t.Holder(addr); !yield(addr, best) {
				return
			}
		}
	}
}
