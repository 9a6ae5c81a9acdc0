package v2beta1

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"net/netip"
	"slices"
	"strings"

	"go4.org/netipx"
)

// Prefix returns the pool's subnet. The error message is written for the user.
func (s *IPPoolSpec) Prefix() (netip.Prefix, error) {
	prefix, err := netip.ParsePrefix(s.Subnet)
	if err != nil || prefix != prefix.Masked() || prefix.Addr().Is4In6() {
		return netip.Prefix{}, fmt.Errorf("spec.subnet: %q is not a network: want one like 10.6.0.0/16", s.Subnet)
	}
	return prefix, nil
}

// Family returns the IP version of the pool's subnet, 4 or 6, or 0 if the
// subnet is invalid. It ignores spec.ipVersion, which may not be set yet.
func (s *IPPoolSpec) Family() int64 {
	prefix, err := s.Prefix()
	if err != nil {
		return 0
	}
	return ipVersionOf(prefix.Addr())
}

// Addresses returns spec.ips without spec.excludeIPs and without the addresses that no pod can have
// ([IPPoolSpec.Unusable]). The addresses of SpiderReservedIPs are not subtracted. If any listed range is
// invalid, Addresses returns only an error: skipping the range could give a pod an address that the
// administrator has excluded. With spec.perNode the result is the subnet without spec.excludeIPs. It then
// includes the per-node gateways, which [PerNode.Offers] rejects.
func (s *IPPoolSpec) Addresses() (*netipx.IPSet, error) {
	all, err := s.listedAddresses()
	if err != nil {
		return nil, err
	}
	var b netipx.IPSetBuilder
	b.AddSet(all)
	for _, u := range s.Unusable() {
		b.Remove(u.Addr)
	}
	return b.IPSet()
}

// Has reports whether addr is among [IPPoolSpec.Addresses] and pods may get it.
func (s *IPPoolSpec) Has(addr netip.Addr) bool {
	if subnet, err := s.Prefix(); err != nil || !subnet.Contains(addr) {
		return false
	}
	addrs, err := s.Addresses()
	return err == nil && addrs.Contains(addr) && s.PerNode.Offers(addr)
}

// Unusable is an address that no host in a subnet can have.
//
// +kubebuilder:object:generate=false
type Unusable struct {
	Addr netip.Addr
	// Why names the address: "broadcast address".
	Why string
}

// Unusable returns the addresses among spec.ips that no pod can have, in order: the
// network's own and the broadcast address of an IPv4 subnet, and the
// subnet-router anycast address of an IPv6 subnet (RFC 4291, section 2.6.1). A
// subnet with one or two addresses has none of these (RFC 3021, RFC 6164).
func (s *IPPoolSpec) Unusable() []Unusable {
	subnet, err := s.Prefix()
	if err != nil || s.PerNode != nil || subnet.Bits() >= subnet.Addr().BitLen()-1 {
		return nil
	}
	listed, err := s.listedAddresses()
	if err != nil {
		return nil
	}
	candidates := []Unusable{{subnet.Addr(), "subnet-router anycast address"}}
	if subnet.Addr().Is4() {
		candidates = []Unusable{{subnet.Addr(), "network address"}, {netipx.PrefixLastIP(subnet), "broadcast address"}}
	}
	return slices.DeleteFunc(candidates, func(u Unusable) bool { return !listed.Contains(u.Addr) })
}

// listedAddresses returns spec.ips without spec.excludeIPs.
func (s *IPPoolSpec) listedAddresses() (*netipx.IPSet, error) {
	subnet, err := s.Prefix()
	if err != nil {
		return nil, err
	}
	ips, errIPs := parseRangesInSubnet("spec.ips", s.IPs, subnet)
	excluded, errExcluded := parseRangesInSubnet("spec.excludeIPs", s.ExcludeIPs, subnet)
	if err := errors.Join(errIPs, errExcluded); err != nil {
		return nil, err
	}
	var b netipx.IPSetBuilder
	b.AddSet(ips)
	if s.PerNode != nil {
		if err := s.validatePerNode(subnet); err != nil {
			return nil, err
		}
		b.AddPrefix(subnet)
	}
	b.RemoveSet(excluded)
	return b.IPSet()
}

// Family returns the IP version of the first item of spec.ips, 4 or 6, or 0 if
// it is invalid or missing. It ignores spec.ipVersion, which may not be set
// yet.
func (s *ReservedIPSpec) Family() int64 {
	if len(s.IPs) == 0 {
		return 0
	}
	first, err := parseRange(s.IPs[0])
	if err != nil {
		return 0
	}
	return ipVersionOf(first.From())
}

// Addresses returns the reserved addresses. Even with an error it returns the addresses of the valid items,
// because it is safer to reserve some addresses than none.
func (s *ReservedIPSpec) Addresses() (*netipx.IPSet, error) {
	return parseRanges("spec.ips", s.IPs)
}

// ParseRanges returns the addresses of a field spec.ips. Each item is one address or an inclusive range
// START-END. Time and memory depend on the number of items, not on the number of addresses. The set omits
// invalid items. The error joins one error per invalid item, which names field, item and remedy.
func ParseRanges(items []string) (*netipx.IPSet, error) { return parseRanges("spec.ips", items) }

func parseRanges(field string, items []string) (*netipx.IPSet, error) {
	var b netipx.IPSetBuilder
	var errs []error
	for i, item := range items {
		r, err := parseRange(item)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s[%d]: %q: %w", field, i, item, err))
			continue
		}
		b.AddRange(r)
	}
	set, err := b.IPSet()
	if err != nil { // IPSet fails only for invalid ranges, which parseRange refuses.
		errs = append(errs, fmt.Errorf("%s: %w", field, err))
	}
	return set, errors.Join(errs...)
}

func parseRangesInSubnet(field string, items []string, subnet netip.Prefix) (*netipx.IPSet, error) {
	set, err := parseRanges(field, items)
	if err != nil {
		return nil, err
	}
	whole := netipx.RangeOfPrefix(subnet)
	for _, r := range set.Ranges() {
		for _, end := range []netip.Addr{r.From(), r.To()} {
			if !whole.Contains(end) {
				return nil, fmt.Errorf("%s: %s is not in subnet %s: every address of %s must lie in subnet", field, end, subnet, field)
			}
		}
	}
	return set, nil
}

// These errors describe an invalid address or range in a list such as spec.ips. [ParseRanges] adds the
// invalid text.
var (
	errInvalidRange    = errors.New("want an address like 10.6.168.101, or a range like 10.6.168.101-10.6.168.110, without blanks and prefix length")
	errMixedIPVersions = errors.New("the two ends of the range must both be IPv4 or both be IPv6")
	errReversedRange   = errors.New("the range ends before it starts: write the lower address first")
)

func parseRange(item string) (netipx.IPRange, error) {
	start, end, isRange := strings.Cut(item, "-")
	from, err := parseAddr(start)
	if err != nil {
		return netipx.IPRange{}, err
	}
	if !isRange {
		return netipx.IPRangeFrom(from, from), nil
	}
	to, err := parseAddr(end)
	switch {
	case err != nil:
		return netipx.IPRange{}, err
	case from.Is4() != to.Is4():
		return netipx.IPRange{}, errMixedIPVersions
	case to.Less(from):
		return netipx.IPRange{}, errReversedRange
	}
	return netipx.IPRangeFrom(from, to), nil
}

// parseAddr parses an IP address. Like the CRD's schema, it refuses zones and IPv4-mapped IPv6 addresses,
// which would be a second spelling of the same address.
func parseAddr(text string) (netip.Addr, error) {
	addr, err := netip.ParseAddr(text)
	if err != nil || addr.Zone() != "" || addr.Is4In6() {
		return netip.Addr{}, errInvalidRange
	}
	return addr, nil
}

// FormatRanges writes the set as the shortest list of addresses and START-END ranges, in ascending order,
// IPv4 before IPv6. It is the inverse of [ParseRanges].
func FormatRanges(set *netipx.IPSet) []string {
	var items []string
	for _, r := range set.Ranges() {
		if r.From() == r.To() {
			items = append(items, r.From().String())
			continue
		}
		items = append(items, r.From().String()+"-"+r.To().String())
	}
	return items
}

// Count returns the number of addresses in the set, or MaxInt64 if there are
// more, as in an IPv6 /64.
func Count(set *netipx.IPSet) int64 {
	var total uint64
	for _, r := range set.Ranges() {
		from, to := r.From().As16(), r.To().As16()
		low, borrow := bits.Sub64(binary.BigEndian.Uint64(to[8:]), binary.BigEndian.Uint64(from[8:]), 0)
		high, _ := bits.Sub64(binary.BigEndian.Uint64(to[:8]), binary.BigEndian.Uint64(from[:8]), borrow)
		if high != 0 || low >= math.MaxInt64 || total+low+1 > math.MaxInt64 {
			return math.MaxInt64
		}
		total += low + 1
	}
	return int64(total)
}

func ipVersionOf(addr netip.Addr) int64 {
	if addr.Is4() {
		return 4
	}
	return 6
}
