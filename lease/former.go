package lease

import (
	"net/netip"
	"slices"
	"time"
)

// A name can return after its addresses were released, as when a StatefulSet is deleted and applied again. So the
// block remembers the former holder, as a DHCP server does. The address is free all the same: the name gets it first,
// other pods get it last, and the record ends when one of them does.

// RememberedFor is how long a block remembers the former holder of an address.
const RememberedFor = time.Hour

// Former says which identity had an address last, and when its pin was removed.
type Former struct {
	Addr     netip.Addr
	Identity Identity
	// Since is in whole seconds, by the collector's clock.
	Since time.Time
}

// Remember records the holder of a pin that has just been removed.
func (b *Block) Remember(p Pin, now time.Time) {
	b.forget(SetOf(p.Addr))
	b.Formers = append(b.Formers, Former{p.Addr, p.Identity, now.UTC().Truncate(time.Second)})
	slices.SortFunc(b.Formers, func(x, y Former) int { return x.Addr.Compare(y.Addr) })
}

// Remembered returns the addresses that have a former holder.
func (b *Block) Remembered() (s Set) {
	for _, f := range b.Formers {
		s |= SetOf(f.Addr)
	}
	return s
}

// ClaimRemembered leases up to n of the claimable addresses among want that have a former holder, and forgets these
// holders. The addresses that were released first go first.
func (b *Block) ClaimRemembered(node Node, want Set, n int) (got Set) {
	for _, f := range slices.SortedStableFunc(slices.Values(b.Formers), func(x, y Former) int { return x.Since.Compare(y.Since) }) {
		if got.Len() < n {
			got |= b.Claim(node, want&SetOf(f.Addr))
		}
	}
	b.forget(got)
	return got
}

// NextExpiry returns when the oldest record of a former holder ends, or false if there is none.
func (b *Block) NextExpiry() (time.Time, bool) {
	if len(b.Formers) == 0 {
		return time.Time{}, false
	}
	oldest := slices.MinFunc(b.Formers, func(x, y Former) int { return x.Since.Compare(y.Since) })
	return oldest.expiry(), true
}

// ForgetExpired drops the records of former holders that have ended, and reports whether there were any.
func (b *Block) ForgetExpired(now time.Time) bool {
	before := len(b.Formers)
	b.Formers = slices.DeleteFunc(b.Formers, func(f Former) bool { return !now.Before(f.expiry()) })
	return len(b.Formers) < before
}

// expiry adds the second that Since may have lost.
func (f *Former) expiry() time.Time { return f.Since.Add(RememberedFor + time.Second) }

func (b *Block) forget(addrs Set) {
	b.Formers = slices.DeleteFunc(b.Formers, func(f Former) bool { return addrs.Has(Offset(f.Addr)) })
}
