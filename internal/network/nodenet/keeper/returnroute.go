package keeper

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

// A node may have its main address on one interface, and another address on the pods' underlay. A pod of
// another node reaches the main address through its router, but the node's route back to the pod uses the
// underlay. A strict rp_filter drops these packets. On such a node, the keeper sends the replies through the
// router too, which satisfies the filter:
//
//	ip rule   1001 from 172.18.0.3 to 10.6.0.0/16 lookup 7300 proto 73
//	ip route  default via 172.18.0.1 dev eth0 table 7300 proto 73
//
// The rule follows the coordinator's rule for the node's own pods. It cannot help requests for a NodePort,
// because the filter sees them after their destination has been translated.
const (
	returnRulePriority = 1001
	returnRouteTable   = 7300
)

// returnRule selects the packets from an address of the node to a subnet of pods.
type returnRule struct{ from, to netip.Prefix }

// syncReturnRoute adds the rules and the route that the node needs now, and removes the others. It changes
// nothing while underlays is nil, which means that the pools are unknown.
func (c *nodeChecker) syncReturnRoute(underlays []nodenet.Underlay) error {
	if underlays == nil {
		return nil
	}
	wanted, route, err := c.planReturnRoute(underlays)
	if err != nil {
		return err
	}
	existing, err := c.kernel.RuleListFiltered(netlink.FAMILY_V4, &netlink.Rule{Table: returnRouteTable}, netlink.RT_FILTER_TABLE)
	if err != nil {
		return fmt.Errorf("list the routing rules of the node: %w", err)
	}
	existing = slices.DeleteFunc(existing, func(r netlink.Rule) bool { return r.Protocol != RouteProtocolNumber || r.Src == nil || r.Dst == nil })
	var failed error
	if len(wanted) > 0 {
		failed = c.kernel.RouteReplace(route)
	} else if len(existing) > 0 {
		_ = c.kernel.RouteDel(newReturnRoute(0, nil)) // The route may have disappeared with its interface.
	}
	for _, r := range existing {
		rule := returnRule{toPrefix(r.Src), toPrefix(r.Dst)}
		if i := slices.Index(wanted, rule); i >= 0 {
			wanted = slices.Delete(wanted, i, i+1)
		} else {
			failed = errors.Join(failed, c.kernel.RuleDel(rule.toNetlink()))
		}
	}
	for _, rule := range wanted {
		c.Print(fmt.Sprintf("rp_filter is strict: packets from %s to %s go through the router %s", rule.from.Addr(), rule.to, route.Gw))
		failed = errors.Join(failed, c.kernel.RuleAdd(rule.toNetlink()))
	}
	if failed != nil {
		return fmt.Errorf("route replies to pods of other nodes through the router: %w", failed)
	}
	return nil
}

// planReturnRoute returns the rules that the node needs, and the route of their table.
func (c *nodeChecker) planReturnRoute(underlays []nodenet.Underlay) (rules []returnRule, route *netlink.Route, err error) {
	addrs, err := c.kernel.AddrList(nil, netlink.FAMILY_V4)
	if err != nil {
		return nil, nil, fmt.Errorf("list the addresses of the node: %w", err)
	}
	// kube-proxy in IPVS mode adds a single address for each Service.
	subnets := slices.DeleteFunc(slices.Clone(addrs), func(a netlink.Addr) bool { return toPrefix(a.IPNet).IsSingleIP() })
	for _, underlay := range underlays {
		on := slices.IndexFunc(subnets, func(a netlink.Addr) bool { return toPrefix(a.IPNet).Contains(underlay.Gateway) })
		// If the node itself is the pods' router, their packets arrive on the underlay.
		if on < 0 || slices.ContainsFunc(addrs, func(a netlink.Addr) bool { return toPrefix(a.IPNet).Addr() == underlay.Gateway }) {
			continue
		}
		if route == nil {
			if route, err = c.findStrictDefaultRoute(); route == nil {
				return nil, nil, err
			}
		}
		for _, a := range addrs {
			own := toPrefix(a.IPNet).Addr()
			rule := returnRule{netip.PrefixFrom(own, own.BitLen()), underlay.Subnet}
			isOnOtherLink := a.LinkIndex == route.LinkIndex && a.LinkIndex != subnets[on].LinkIndex
			if isOnOtherLink && own.IsGlobalUnicast() && !underlay.Subnet.Contains(own) && !slices.Contains(rules, rule) {
				rules = append(rules, rule)
			}
		}
	}
	return rules, route, nil
}

// findStrictDefaultRoute returns the node's default route as a route of returnRouteTable. It returns nil if
// there is no default route through a router, or if the route's interface does not filter strictly.
func (c *nodeChecker) findStrictDefaultRoute() (*netlink.Route, error) {
	defaults, err := c.kernel.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{}, netlink.RT_FILTER_DST)
	if err != nil {
		return nil, fmt.Errorf("list the routes of the node: %w", err)
	}
	if len(defaults) == 0 || defaults[0].Gw == nil {
		return nil, nil
	}
	link, err := c.kernel.LinkByIndex(defaults[0].LinkIndex)
	if err != nil {
		return nil, fmt.Errorf("find the interface of the default route: %w", err)
	}
	// The kernel uses the higher of the two values.
	if max(c.readSysctl("ipv4/conf/all/rp_filter"), c.readSysctl("ipv4/conf/"+link.Attrs().Name+"/rp_filter")) != "1" {
		return nil, nil
	}
	route := newReturnRoute(defaults[0].LinkIndex, defaults[0].Gw)
	route.SetFlag(netlink.FLAG_ONLINK)
	return route, nil
}

func newReturnRoute(linkIndex int, gateway net.IP) *netlink.Route {
	return &netlink.Route{
		Dst: netipx.PrefixIPNet(netip.PrefixFrom(netip.IPv4Unspecified(), 0)), Table: returnRouteTable, Protocol: RouteProtocolNumber,
		LinkIndex: linkIndex, Gw: gateway,
	}
}

func (r returnRule) toNetlink() *netlink.Rule {
	rule := netlink.NewRule()
	rule.Family, rule.Priority, rule.Table, rule.Protocol = netlink.FAMILY_V4, returnRulePriority, returnRouteTable, RouteProtocolNumber
	rule.Src, rule.Dst = netipx.PrefixIPNet(r.from), netipx.PrefixIPNet(r.to)
	return rule
}

// toPrefix converts an address with its mask, and keeps the host bits.
func toPrefix(n *net.IPNet) netip.Prefix {
	prefix, _ := netipx.FromStdIPNet(n)
	return prefix
}
