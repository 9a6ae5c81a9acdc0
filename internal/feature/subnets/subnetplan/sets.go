package subnetplan

import (
	"encoding/binary"
	"math/bits"
	"net/netip"
	"slices"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// Set is an immutable set of addresses, as ascending ranges that do not touch each other. Unlike the operations
// of [netipx.IPSet], Within and Without take time in proportion to the receiver. So planning a small pool is cheap
// however many addresses its subnet uses.
type Set []netipx.IPRange

// SetOf returns the addresses of an IPSet, which may be nil.
func SetOf(addrs *netipx.IPSet) Set {
	if addrs == nil {
		return nil
	}
	return addrs.Ranges()
}

// AddressesOf returns the addresses of a pool. With an error, it returns the valid items of spec.ips, because the
// pool may be corrected, and then needs them.
func AddressesOf(spec *v2beta1.IPPoolSpec) (Set, error) {
	addrs, err := spec.Addresses()
	if err != nil {
		addrs, _ = v2beta1.ParseRanges(spec.IPs)
	}
	return SetOf(addrs), err
}

// ReservedBy returns the valid items of the reservations that are not being deleted.
func ReservedBy(reservations []*v2beta1.SpiderReservedIP) Set {
	var reserved []netipx.IPRange
	for _, r := range reservations {
		if addrs, _ := r.Spec.Addresses(); r.DeletionTimestamp == nil {
			reserved = append(reserved, SetOf(addrs)...)
		}
	}
	return Union(reserved)
}

// Union returns the addresses that are in any of the lists of ranges. The ranges may overlap.
func Union(lists ...[]netipx.IPRange) Set { return Set(slices.Concat(lists...)).IPSet().Ranges() }

// IPSet converts the set. It also puts the ranges in order, and joins them.
func (s Set) IPSet() *netipx.IPSet {
	var b netipx.IPSetBuilder
	for _, r := range s {
		b.AddRange(r)
	}
	set, _ := b.IPSet() // The ranges are valid.
	return set
}

// Count returns the number of addresses, or MaxInt64 if there are more.
func (s Set) Count() int64 {
	var n int64
	for _, r := range s {
		if n += sizeOf(r); n >= 1<<62 {
			return v2beta1.Count(s.IPSet())
		}
	}
	return n
}

// Within returns the addresses that are in other too.
func (s Set) Within(other Set) (both Set) {
	for _, r := range s {
		i, _ := slices.BinarySearchFunc(other, r.From(), func(o netipx.IPRange, from netip.Addr) int { return o.To().Compare(from) })
		for ; i < len(other) && !r.To().Less(other[i].From()); i++ {
			from, to := r.From(), r.To()
			if from.Less(other[i].From()) {
				from = other[i].From()
			}
			if other[i].To().Less(to) {
				to = other[i].To()
			}
			both = append(both, netipx.IPRangeFrom(from, to))
		}
	}
	return both
}

// Without returns the addresses that are not in other.
func (s Set) Without(other Set) Set {
	both := s.Within(other)
	if len(both) == 0 {
		return s
	}
	var b netipx.IPSetBuilder
	b.AddSet(s.IPSet())
	b.RemoveSet(both.IPSet())
	rest, _ := b.IPSet() // The ranges are valid.
	return rest.Ranges()
}

// lowest returns the n lowest addresses, or all if there are fewer.
func (s Set) lowest(n int64) (part Set) {
	for _, r := range s {
		if n <= 0 {
			break
		}
		size := sizeOf(r)
		if size > n {
			r = netipx.IPRangeFrom(r.From(), advance(r.From(), n-1))
		}
		part, n = append(part, r), n-size
	}
	return part
}

// highest returns the n highest addresses, or all if there are fewer.
func (s Set) highest(n int64) (part Set) {
	for i := len(s) - 1; i >= 0 && n > 0; i-- {
		r, size := s[i], sizeOf(s[i])
		if size > n {
			r = netipx.IPRangeFrom(advance(r.To(), 1-n), r.To())
		}
		part, n = append(part, r), n-size
	}
	slices.Reverse(part)
	return part
}

// Contains reports whether the set has an address.
func (s Set) Contains(addr netip.Addr) bool { return len(s.rangeWith(addr)) > 0 }

// rangeWith returns the one range that has an address, or none.
func (s Set) rangeWith(addr netip.Addr) Set {
	i, _ := slices.BinarySearchFunc(s, addr, func(r netipx.IPRange, a netip.Addr) int { return r.To().Compare(a) })
	if i < len(s) && s[i].Contains(addr) {
		return s[i : i+1]
	}
	return nil
}

// choose returns n free addresses for a pool, or all if there are fewer. It keeps the pool in as few ranges as it
// can, because each range is a rule in a firewall. It takes the addresses after each of the pool's ranges, and then
// those before them. The rest comes from the lowest range that is large enough, or else from the lowest addresses.
func (s Set) choose(n int64, pool Set) Set {
	var after, before []netipx.IPRange
	for _, r := range pool {
		after, before = append(after, s.rangeWith(r.To().Next())...), append(before, s.rangeWith(r.From().Prev())...)
	}
	near := Union(after).lowest(n)
	near = Union(near, Union(before).Without(near).highest(n-near.Count()))
	s, n = s.Without(near), n-near.Count()
	if i := slices.IndexFunc(s, func(r netipx.IPRange) bool { return sizeOf(r) >= n }); i >= 0 {
		s = s[i : i+1]
	}
	return Union(near, s.lowest(n))
}

// sizeOf returns the number of addresses in a range, or 2^62 if there are more.
func sizeOf(r netipx.IPRange) int64 {
	const limit = 1 << 62
	from, to := r.From().As16(), r.To().As16()
	low, borrow := bits.Sub64(binary.BigEndian.Uint64(to[8:]), binary.BigEndian.Uint64(from[8:]), 0)
	if high, _ := bits.Sub64(binary.BigEndian.Uint64(to[:8]), binary.BigEndian.Uint64(from[:8]), borrow); high != 0 || low >= limit {
		return limit
	}
	return int64(low) + 1
}

// advance returns the address n places after addr. n may be negative.
func advance(addr netip.Addr, n int64) netip.Addr {
	b := addr.As16()
	low, carry := bits.Add64(binary.BigEndian.Uint64(b[8:]), uint64(n), 0)
	binary.BigEndian.PutUint64(b[8:], low)
	binary.BigEndian.PutUint64(b[:8], binary.BigEndian.Uint64(b[:8])+uint64(n>>63)+carry)
	if addr.Is4() {
		return netip.AddrFrom16(b).Unmap()
	}
	return netip.AddrFrom16(b)
}
