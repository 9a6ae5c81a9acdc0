package holder

import (
	"cmp"
	"iter"
	"maps"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// EvidenceByAddress is the result of [Find]. For each address, it has one Evidence for every pod or other
// holder that appears to have the address.
type EvidenceByAddress struct{ byAddr map[netip.Addr][]Evidence }

// add records that a holder has an address. If the table already lists that holder for the address, e is
// merged into the existing element.
func (t *EvidenceByAddress) add(e Evidence) {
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

// addOfNextPod is add for a table that has only pins and other pods so far. Only the pin, which comes first, can
// have the same holder. The others are not searched, because any number of pods can name one address.
func (t *EvidenceByAddress) addOfNextPod(e Evidence) {
	if known := t.byAddr[e.Addr]; len(known) > 0 && !e.hasSameHolder(known[0]) {
		t.byAddr[e.Addr] = append(known, e)
	} else {
		t.add(e)
	}
}

// hasSameHolder reports whether e and other have the same pod UID or the same holder name. Names alone are
// not enough, because a virtual machine and its pod have different names.
func (e *Evidence) hasSameHolder(other Evidence) bool {
	samePod := e.PodUID != "" && e.PodUID == other.PodUID
	return samePod || e.HolderName() == other.HolderName()
}

// merge adds the facts in other to e. Both must be about the same holder. If e names a single pod, and other
// names a holder that outlives the pod, such as its virtual machine, the latter is kept.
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

// Holder returns the most credible holder of an address, as ranked by [CompareCredibility]. ok is false if
// the table has no holder for the address.
func (t *EvidenceByAddress) Holder(addr netip.Addr) (best Evidence, ok bool) {
	if len(t.byAddr[addr]) == 0 {
		return best, false
	}
	return slices.MinFunc(t.byAddr[addr], CompareCredibility), true
}

// RankedHolders returns all apparent holders of an address, the most credible first (see [CompareCredibility]).
func (t *EvidenceByAddress) RankedHolders(addr netip.Addr) []Evidence {
	return slices.SortedFunc(slices.Values(t.byAddr[addr]), CompareCredibility)
}

// Holders yields each address with its most credible holder (see [CompareCredibility]), in the order of the
// addresses.
func (t *EvidenceByAddress) Holders() iter.Seq2[netip.Addr, Evidence] {
	return func(yield func(netip.Addr, Evidence) bool) {
		for _, addr := range slices.SortedFunc(maps.Keys(t.byAddr), netip.Addr.Compare) {
			if best, _ := t.Holder(addr); !yield(addr, best) {
				return
			}
		}
	}
}

// IsHeldBy reports whether the most credible holder of an address is the pod or virtual machine that h names.
func (t *EvidenceByAddress) IsHeldBy(addr netip.Addr, h lease.Holder) bool {
	best, ok := t.Holder(addr)
	return ok && best.HolderName() == h.Key() && best.Holder.ObjectKind == h.ObjectKind
}
