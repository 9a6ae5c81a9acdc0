package ipamkeys

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// ParseRanges returns the section's ranges, with one for each static address. Errors are *types.Error.
func (k *Keys) ParseRanges() (Ranges, error) {
	var p rangeParser
	if k.Subnet != "" {
		p.addSet(p.parseHostLocalRange(`"subnet"`, k.HostLocalRange))
	}
	for _, listed := range k.Ranges {
		var set []Range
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
		const key = addressesKey
		prefix := p.parsePrefix(key, a.Address)
		p.addSet(Range{Key: key, Subnet: prefix.Masked(), First: prefix.Addr(), Last: prefix.Addr(), Gateway: p.parseOptionalAddr(key, a.Gateway)})
	}
	hasLooseKeys := cmp.Or(k.Gateway, k.RangeStart, k.RangeEnd, k.First, k.Last) != "" || len(k.Exclude) > 0
	if len(p.ranges) == 0 && hasLooseKeys {
		const key = "the range"
		p.addSet(Range{
			Key: key, First: p.parseOptionalAddr(key, cmp.Or(k.RangeStart, k.First)), Last: p.parseOptionalAddr(key, cmp.Or(k.RangeEnd, k.Last)),
			Exclude: p.parseExclusions(k.Exclude), Gateway: p.parseOptionalAddr(`"gateway"`, k.Gateway),
		})
	}
	return p.ranges, p.err
}

// rangeParser collects ranges, and keeps the first error.
type rangeParser struct {
	ranges []Range
	err    error
}

// addSet adds ranges from which the former IPAM picked one address.
func (p *rangeParser) addSet(set ...Range) {
	for _, r := range set {
		if i := slices.IndexFunc(p.ranges, func(earlier Range) bool { return earlier.appliesTo(r.Subnet.Addr()) }); i >= 0 {
			p.err = cmp.Or(p.err, Error(fmt.Sprintf("%s and %s ask for two addresses of one IP version", &p.ranges[i], &r),
				"an interface gets one address of each version: give the pod one network for each of these addresses"))
		}
	}
	p.ranges = append(p.ranges, set...)
}

func (p *rangeParser) parseHostLocalRange(key string, r HostLocalRange) Range {
	if strings.HasPrefix(strings.ToLower(r.Subnet), "usepodcidr") { // Calico replaces this word with the Node's podCIDR.
		p.err = cmp.Or(p.err, Error(fmt.Sprintf("%s has %q", key, r.Subnet),
			"remove the range, and give each node its subnet in a pool with spec.nodeName or spec.perNode"))
	}
	subnet := p.parsePrefix(key, r.Subnet).Masked()
	return Range{
		Key: key, Subnet: subnet, First: p.parseOptionalAddr(`"rangeStart"`, r.RangeStart), Last: p.parseOptionalAddr(`"rangeEnd"`, r.RangeEnd),
		Gateway: p.parseOptionalAddr(`"gateway"`, r.Gateway), ImpliedGateway: subnet.Addr().Next(),
	}
}

func (p *rangeParser) parseWhereaboutsRange(key string, r whereaboutsRange, section *Keys) Range {
	if first, lastWithLength, ok := strings.Cut(r.Range, "-"); ok {
		r.First, r.Range = first, lastWithLength
		r.Last, _, _ = strings.Cut(lastWithLength, "/")
	}
	if section.NodeSliceSize != "" { // Whereabouts replaces the bounds and exclusions with the node's slice.
		r = whereaboutsRange{Range: r.Range}
	}
	return Range{
		Key: key, Subnet: p.parsePrefix(key, r.Range).Masked(), First: p.parseOptionalAddr(key, r.First), Last: p.parseOptionalAddr(key, r.Last),
		Exclude: p.parseExclusions(r.Exclude), Gateway: p.parseOptionalAddr(`"gateway"`, section.Gateway),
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
	if err != nil || prefix.Addr().Is4In6() {
		p.err = cmp.Or(p.err, Error(fmt.Sprintf("%s has %q", key, text), "want an address with a prefix length, like 10.6.0.0/16"))
	}
	return prefix
}

// parseOptionalAddr returns the zero Addr for an empty text.
func (p *rangeParser) parseOptionalAddr(key, text string) netip.Addr {
	addr, err := netip.ParseAddr(trimLeadingZeros(text))
	if err != nil && text != "" {
		p.err = cmp.Or(p.err, Error(fmt.Sprintf("%s has %q", key, text), "want an address like 10.6.0.1"))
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
