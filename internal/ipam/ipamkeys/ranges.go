package ipamkeys

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"go4.org/netipx"
)

// addressesKey is the Key of a range that stands for a static address.
const addressesKey = `"addresses"`

// Range is a range of a former IPAM. Fields with the zero value restrict nothing.
type Range struct {
	// Key is the key of "ipam" that defines the range.
	Key string `json:"key"`
	// Subnet is the zero Prefix if the section has bounds or a gateway, but no subnet. Such a range applies
	// to both IP versions.
	Subnet  netip.Prefix   `json:"subnet,omitzero"`
	First   netip.Addr     `json:"first,omitzero"`
	Last    netip.Addr     `json:"last,omitzero"`
	Exclude []netip.Prefix `json:"exclude,omitempty"`
	// Gateway is the gateway that the section names. ImpliedGateway is the subnet's first address, which
	// host-local uses otherwise.
	Gateway        netip.Addr `json:"gateway,omitzero"`
	ImpliedGateway netip.Addr `json:"impliedGateway,omitzero"`
}

// Ranges lists the ranges of both IP versions. An address must be in one range of its version, if there is any.
type Ranges []Range

// appliesTo reports whether the range restricts addresses of addr's IP version.
func (r *Range) appliesTo(addr netip.Addr) bool {
	return !r.Subnet.IsValid() || isSameVersion(r.Subnet.Addr(), addr)
}

// spans reports whether the address is within the range's subnet and bounds. It ignores exclusions.
func (r *Range) spans(addr netip.Addr) bool {
	outside := r.Subnet.IsValid() && !r.Subnet.Contains(addr)
	below := isSameVersion(r.First, addr) && addr.Less(r.First)
	above := isSameVersion(r.Last, addr) && r.Last.Less(addr)
	return !outside && !below && !above
}

// String describes the range for an error message, as in `"subnet" 10.6.0.0/16 from 10.6.1.1`.
func (r *Range) String() string {
	text := r.Key
	if r.Subnet.IsValid() {
		text += " " + r.Subnet.String()
	}
	if r.First.IsValid() {
		text += " from " + r.First.String()
	}
	if r.Last.IsValid() {
		text += " to " + r.Last.String()
	}
	return text
}

// isSameVersion reports whether two addresses have the same IP version. The zero Addr has none.
func isSameVersion(a, b netip.Addr) bool { return a.BitLen() == b.BitLen() }

func (r Range) isStatic() bool { return r.Key == addressesKey }

// Static returns the addresses of the key "addresses".
func (rs Ranges) Static() (addrs []netip.Addr) {
	for _, r := range rs {
		if r.isStatic() {
			addrs = append(addrs, r.First)
		}
	}
	return addrs
}

// WithoutStatic returns the ranges that apply if the runtime requests static addresses.
func (rs Ranges) WithoutStatic() Ranges { return slices.DeleteFunc(slices.Clone(rs), Range.isStatic) }

// Size counts the ranges and their exclusions.
func (rs Ranges) Size() (n int) {
	for _, r := range rs {
		n += 1 + len(r.Exclude)
	}
	return n
}

// Check returns the gateway that an address gets, or a *types.Error if the former IPAM could not have given the
// address. The argument address has the prefix length of its pool, and gateway is the pool's or the zero Addr.
func (rs Ranges) Check(address netip.Prefix, gateway netip.Addr, pool string) (netip.Addr, error) {
	addr := address.Addr()
	if i := slices.IndexFunc(rs, func(r Range) bool { return r.spans(addr) }); i >= 0 {
		return rs[i].check(address, gateway, pool)
	}
	const shown = 8
	var others []string
	for _, r := range rs {
		if r.appliesTo(addr) && len(others) < shown {
			others = append(others, r.String())
		}
	}
	if len(others) == 0 {
		return gateway, nil
	}
	return gateway, Error(fmt.Sprintf("%s does not have %s of pool %s", strings.Join(others, " or "), addr, pool),
		"give the pool this range in spec.ips, or change the range to include the pool's addresses")
}

// check is [Ranges.Check] for an address that the range spans.
func (r *Range) check(address netip.Prefix, ofPool netip.Addr, pool string) (gateway netip.Addr, err error) {
	addr := address.Addr()
	gateway, agree := r.gatewayFor(addr, ofPool)
	switch {
	case !agree:
		err = Error(fmt.Sprintf(`"gateway" is %s, but pool %s has the gateway %s`, r.Gateway, pool, ofPool),
			"make the pool's spec.gateway and this key the same")
	case !r.isIn(address.Masked()):
		err = Error(fmt.Sprintf("%s is in %s, but pool %s has the subnet %s", r.Key, r.Subnet, pool, address.Masked()),
			"make the pool's spec.subnet and this key the same")
	case slices.ContainsFunc(r.Exclude, func(p netip.Prefix) bool { return p.Contains(addr) }):
		err = Error(fmt.Sprintf(`"exclude" has %s of pool %s`, addr, pool), "add the excluded addresses to the pool's spec.excludeIPs")
	case gateway == addr && !r.hasOnly(addr):
		err = Error(fmt.Sprintf("the gateway of %s is %s, which pool %s assigns to pods", r, addr, pool),
			`add it to the pool's spec.excludeIPs, or name the right "gateway"`)
	}
	return gateway, err
}

func (r *Range) isIn(subnet netip.Prefix) bool { return !r.Subnet.IsValid() || r.Subnet == subnet }

func (r *Range) hasOnly(addr netip.Addr) bool { return r.First == addr && r.Last == addr }

// gatewayFor returns the gateway for addresses of addr's IP version, and reports whether range and pool agree on it.
func (r *Range) gatewayFor(addr, ofPool netip.Addr) (gateway netip.Addr, agree bool) {
	if !isSameVersion(r.Gateway, addr) { // Whereabouts has one gateway for the ranges of both IP versions.
		return cmp.Or(ofPool, r.ImpliedGateway), true
	}
	return r.Gateway, cmp.Or(ofPool, r.Gateway) == r.Gateway
}

// Allowed returns the addresses of a pool's subnet that pass [Ranges.Check]. Where ranges overlap, an address has
// to pass each of them.
func (rs Ranges) Allowed(subnet netip.Prefix, ofPool netip.Addr) *netipx.IPSet {
	var allowed, refused netipx.IPSetBuilder
	if !slices.ContainsFunc(rs, func(r Range) bool { return r.appliesTo(subnet.Addr()) }) {
		allowed.AddPrefix(subnet)
	}
	for _, r := range rs {
		span := r.spanIn(subnet)
		gateway, agree := r.gatewayFor(subnet.Addr(), ofPool)
		switch {
		case !span.IsValid():
			continue
		case !agree || !r.isIn(subnet):
			refused.AddRange(span)
		case span.Contains(gateway) && !r.hasOnly(gateway):
			refused.Add(gateway)
		}
		allowed.AddRange(span)
		for _, p := range r.Exclude {
			refused.AddPrefix(p)
		}
	}
	without, _ := refused.IPSet() // An invalid exclusion excludes nothing.
	allowed.RemoveSet(without)
	set, _ := allowed.IPSet()
	return set
}

// spanIn returns the addresses of a subnet that the range spans. The result is not valid if there are none.
func (r *Range) spanIn(subnet netip.Prefix) netipx.IPRange {
	if r.Subnet.IsValid() && !r.Subnet.Overlaps(subnet) {
		return netipx.IPRange{}
	}
	if r.Subnet.Bits() > subnet.Bits() {
		subnet = r.Subnet
	}
	from, to := subnet.Addr(), netipx.PrefixLastIP(subnet)
	if isSameVersion(r.First, from) && from.Less(r.First) {
		from = r.First
	}
	if isSameVersion(r.Last, to) && r.Last.Less(to) {
		to = r.Last
	}
	return netipx.IPRangeFrom(from, to)
}

// CheckVersions returns a *types.Error if a range asks for an IP version that the interface lacks.
func (rs Ranges) CheckVersions(has4, has6 bool) error {
	for _, r := range rs {
		version, has := 6, has6
		if r.Subnet.Addr().Is4() {
			version, has = 4, has4
		}
		if r.Subnet.Addr().IsValid() && !has {
			return Error(fmt.Sprintf("%s asks for an IPv%d address, but the interface has no pool for it", r.String(), version), fmt.Sprintf(
				"create a pool with this range, name it in default_ipv%d_ippool, and check the chart's value ipam.enableIPv%[1]d; or remove the range", version))
		}
	}
	return nil
}
