package cni

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// formerRange is a range of a former IPAM. Fields with the zero value restrict nothing.
type formerRange struct {
	// key is the key of "ipam" that defines the range.
	key string
	// subnet is the zero Prefix if the section has bounds or a gateway, but no subnet. Such a range applies
	// to both IP versions.
	subnet      netip.Prefix
	first, last netip.Addr
	exclude     []netip.Prefix
	// gateway is the gateway that the section names. impliedGateway is the subnet's first address, which
	// host-local uses otherwise.
	gateway, impliedGateway netip.Addr
}

// appliesTo reports whether the range restricts addresses of addr's IP version.
func (r *formerRange) appliesTo(addr netip.Addr) bool {
	return !r.subnet.IsValid() || isSameVersion(r.subnet.Addr(), addr)
}

// spans reports whether the address is within the range's subnet and bounds. It ignores exclusions.
func (r *formerRange) spans(addr netip.Addr) bool {
	outside := r.subnet.IsValid() && !r.subnet.Contains(addr)
	below := isSameVersion(r.first, addr) && addr.Less(r.first)
	above := isSameVersion(r.last, addr) && r.last.Less(addr)
	return !outside && !below && !above
}

// String describes the range for an error message, as in `"subnet" 10.6.0.0/16 from 10.6.1.1`.
func (r *formerRange) String() string {
	text := r.key
	if r.subnet.IsValid() {
		text += " " + r.subnet.String()
	}
	if r.first.IsValid() {
		text += " from " + r.first.String()
	}
	if r.last.IsValid() {
		text += " to " + r.last.String()
	}
	return text
}

// isSameVersion reports whether two addresses have the same IP version. The zero Addr has none.
func isSameVersion(a, b netip.Addr) bool { return a.BitLen() == b.BitLen() }

// parseRanges returns the section's ranges and static addresses. Each static address is also a range. Errors
// are *types.Error.
func (k *formerKeys) parseRanges() (ranges []formerRange, static []netip.Addr, err error) {
	var p rangeParser
	if k.Subnet != "" {
		p.addSet(p.parseHostLocalRange(`"subnet"`, k.hostLocalRange))
	}
	for _, listed := range k.Ranges {
		var set []formerRange
		for _, r := range listed {
			set = append(set, p.parseHostLocalRange(`"ranges"`, r))
		}
		p.addSet(set...)
	}
	if k.Range != "" {
		p.addSet(p.parseWhereaboutsRange(`"range"`, k.whereaboutsRange, k))
	}
	for _, r := range k.IPRanges {
		p.addSet(p.parseWhereaboutsRange(`"ipRanges"`, r, k))
	}
	for _, a := range k.Addresses {
		const key = `"addresses"`
		prefix := p.parsePrefix(key, a.Address)
		static = append(static, prefix.Addr())
		p.addSet(formerRange{key: key, subnet: prefix.Masked(), first: prefix.Addr(), last: prefix.Addr(), gateway: p.parseOptionalAddr(key, a.Gateway)})
	}
	hasLooseKeys := cmp.Or(k.Gateway, k.RangeStart, k.RangeEnd, k.First, k.Last) != "" || len(k.Exclude) > 0
	if len(p.ranges) == 0 && hasLooseKeys {
		const key = "the range"
		p.addSet(formerRange{
			key: key, first: p.parseOptionalAddr(key, cmp.Or(k.RangeStart, k.First)), last: p.parseOptionalAddr(key, cmp.Or(k.RangeEnd, k.Last)),
			exclude: p.parseExclusions(k.Exclude), gateway: p.parseOptionalAddr(`"gateway"`, k.Gateway),
		})
	}
	return p.ranges, static, p.err
}

// rangeParser collects ranges, and keeps the first error.
type rangeParser struct {
	ranges []formerRange
	err    error
}

// addSet adds ranges from which the former IPAM picked one address.
func (p *rangeParser) addSet(set ...formerRange) {
	for _, r := range set {
		if i := slices.IndexFunc(p.ranges, func(earlier formerRange) bool { return earlier.appliesTo(r.subnet.Addr()) }); i >= 0 {
			p.err = cmp.Or(p.err, formerKeyError(fmt.Sprintf("%s and %s ask for two addresses of one IP version", &p.ranges[i], &r),
				"an interface gets one address of each version: give the pod one network for each of these addresses"))
		}
	}
	p.ranges = append(p.ranges, set...)
}

func (p *rangeParser) parseHostLocalRange(key string, r hostLocalRange) formerRange {
	if strings.HasPrefix(strings.ToLower(r.Subnet), "usepodcidr") { // Calico replaces this word with the Node's podCIDR.
		p.err = cmp.Or(p.err, formerKeyError(fmt.Sprintf("%s has %q", key, r.Subnet),
			"remove the range, and give each node its subnet in a pool with spec.nodeName or spec.perNode"))
	}
	subnet := p.parsePrefix(key, r.Subnet).Masked()
	return formerRange{
		key: key, subnet: subnet, first: p.parseOptionalAddr(`"rangeStart"`, r.RangeStart), last: p.parseOptionalAddr(`"rangeEnd"`, r.RangeEnd),
		gateway: p.parseOptionalAddr(`"gateway"`, r.Gateway), impliedGateway: subnet.Addr().Next(),
	}
}

func (p *rangeParser) parseWhereaboutsRange(key string, r whereaboutsRange, section *formerKeys) formerRange {
	if first, lastWithLength, ok := strings.Cut(r.Range, "-"); ok {
		r.First, r.Range = first, lastWithLength
		r.Last, _, _ = strings.Cut(lastWithLength, "/")
	}
	if section.NodeSliceSize != "" { // Whereabouts replaces the bounds and exclusions with the node's slice.
		r = whereaboutsRange{Range: r.Range}
	}
	return formerRange{
		key: key, subnet: p.parsePrefix(key, r.Range).Masked(), first: p.parseOptionalAddr(key, r.First), last: p.parseOptionalAddr(key, r.Last),
		exclude: p.parseExclusions(r.Exclude), gateway: p.parseOptionalAddr(`"gateway"`, section.Gateway),
	}
}

// parseExclusions parses a list of networks and single addresses.
func (p *rangeParser) parseExclusions(texts []string) (excluded []netip.Prefix) {
	for _, text := range texts {
		if addr, err := netip.ParseAddr(trimLeadingZeros(text)); err == nil {
			text = netip.PrefixFrom(addr, addr.BitLen()).String()
		}
		excluded = append(excluded, p.parsePrefix(`"exclude"`, text))
	}
	return excluded
}

func (p *rangeParser) parsePrefix(key, text string) netip.Prefix {
	prefix, err := netip.ParsePrefix(trimLeadingZeros(text))
	if err != nil || !isValidUnmappedPrefix(prefix) {
		p.err = cmp.Or(p.err, formerKeyError(fmt.Sprintf("%s has %q", key, text), "want an address with a prefix length, like 10.6.0.0/16"))
	}
	return prefix
}

// parseOptionalAddr returns the zero Addr for an empty text.
func (p *rangeParser) parseOptionalAddr(key, text string) netip.Addr {
	addr, err := netip.ParseAddr(trimLeadingZeros(text))
	if err != nil && text != "" {
		p.err = cmp.Or(p.err, formerKeyError(fmt.Sprintf("%s has %q", key, text), "want an address like 10.6.0.1"))
	}
	return addr.Unmap().WithZone("")
}

// trimLeadingZeros turns 10.006.0.01 into 10.6.0.1. Whereabouts reads such numbers as decimal.
func trimLeadingZeros(text string) string {
	numbers := strings.Split(text, ".")
	for i, number := range numbers {
		for len(number) > 1 && number[0] == '0' && '0' <= number[1] && number[1] <= '9' {
			number = number[1:]
		}
		numbers[i] = number
	}
	return strings.Join(numbers, ".")
}
