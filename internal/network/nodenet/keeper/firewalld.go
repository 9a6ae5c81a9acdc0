package keeper

import (
	"bytes"
	"fmt"
	"maps"
	"math/bits"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

// firewalld has a table of its own, in which each zone's chain ends by rejecting. An accept in another table
// does not count there, and a rule in front of the zones would override the administrator's rules. So the
// keeper only reports pods that are not in the zone "trusted".

// These are the offsets of the source address in the headers of IPv4 and IPv6.
const ipv4SourceOffset, ipv6SourceOffset = 12, 8

// checkFirewalld reports if firewalld does not trust the pods of an IP family for which the node forwards.
func (c *nodeChecker) checkFirewalld(family int, readRoutes func() (*podRouting, error), attachments []nodenet.Attachment) ([]finding, error) {
	if c.firewall == nil {
		return nil, nil
	}
	table := &nftables.Table{Name: "firewalld", Family: nftables.TableFamilyINet}
	if _, err := c.firewall.conn.ListChain(table, "filter_FORWARD"); err != nil {
		return nil, nil // The node does not run firewalld.
	}
	trusted := c.firewall.listTrustedSources(table, family)
	routes, err := readRoutes()
	if err != nil {
		return nil, err
	}
	version, bridgeFilter := "IPv4", "bridge/bridge-nf-call-iptables"
	if family == netlink.FAMILY_V6 {
		version, bridgeFilter = "IPv6", "bridge/bridge-nf-call-ip6tables"
	}
	forwarded := slices.Collect(maps.Keys(routes.local))
	if c.ProcDir != "" && c.readSysctl(bridgeFilter) == "1" {
		c.bridges.findBridges(attachments)
		for _, a := range attachments {
			if c.bridges.known[a] != "" && a.Addr.Is6() == (family == netlink.FAMILY_V6) {
				forwarded = append(forwarded, a.Addr)
			}
		}
	}
	for _, addr := range forwarded {
		if !slices.ContainsFunc(trusted, func(source netip.Prefix) bool { return source.Contains(addr) }) {
			return []finding{{message: fmt.Sprintf("firewalld rejects %s packets that this node forwards for its pods, unless a policy of yours accepts them: "+
				"for the subnet of each pool, run `firewall-cmd --permanent --zone=trusted --add-source=SUBNET`, and then `firewall-cmd --reload`", version)}}, nil
		}
	}
	return nil, nil
}

// listTrustedSources returns the networks of an IP family that firewalld assigns to the zone "trusted".
func (f *firewall) listTrustedSources(table *nftables.Table, family int) (sources []netip.Prefix) {
	// The chain that selects the zone has one of these names, depending on firewalld's version.
	for _, name := range []string{"filter_FORWARD_POLICIES", "filter_FORWARD_ZONES", "filter_FORWARD_IN_ZONES", "filter_FORWARD_IN_ZONES_SOURCE"} {
		rules, _ := f.conn.GetRules(table, &nftables.Chain{Name: name})
		for _, r := range rules {
			leadsToTrusted := slices.ContainsFunc(r.Exprs, func(e expr.Any) bool {
				verdict, ok := e.(*expr.Verdict)
				return ok && strings.HasSuffix(verdict.Chain, "_trusted")
			})
			if source, ok := podSourcesMatchedBy(r, family); leadsToTrusted && ok {
				sources = append(sources, source)
			}
		}
	}
	return sources
}

// podSourcesMatchedBy returns the source addresses of an IP family that a rule matches. It returns false if the
// rule is for the other family, or for an interface that does not lead to pods. A set counts as all addresses.
func podSourcesMatchedBy(r *nftables.Rule, family int) (netip.Prefix, bool) {
	all, _ := destinationOf(&netlink.Route{Family: family})
	own, other := uint32(ipv4SourceOffset), uint32(ipv6SourceOffset)
	if family == netlink.FAMILY_V6 {
		own, other = other, own
	}
	var loaded expr.Any
	var mask []byte
	for _, e := range r.Exprs {
		switch e := e.(type) {
		case *expr.Payload, *expr.Meta:
			loaded, mask = e, nil
		case *expr.Bitwise:
			mask = e.Mask
		case *expr.Cmp:
			if meta, ok := loaded.(*expr.Meta); ok && meta.Key == expr.MetaKeyIIFNAME {
				return all, bytes.Equal(e.Data, []byte("veth"))
			}
			payload, ok := loaded.(*expr.Payload)
			if !ok || payload.Base != expr.PayloadBaseNetworkHeader {
				continue
			}
			if payload.Offset == other {
				return all, false
			}
			if payload.Offset == own {
				return comparedPrefix(all.Addr(), e.Data, mask), true
			}
		}
	}
	return all, true
}

// comparedPrefix returns the network that nftables encodes as a comparison with the first bytes of an address,
// or with a masked address. zero is the unspecified address of the IP family.
func comparedPrefix(zero netip.Addr, data, mask []byte) netip.Prefix {
	length := 8 * len(data)
	if mask != nil {
		length = 0
		for _, b := range mask {
			length += bits.OnesCount8(b)
		}
	}
	raw := zero.AsSlice()
	copy(raw, data)
	addr, _ := netip.AddrFromSlice(raw)
	return netip.PrefixFrom(addr, length)
}
