package nodeinfo

import (
	"fmt"
	"net"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// maxRoutes limits the routes that are described, because a node that speaks BGP may have a million.
const maxRoutes = 10000

// AddRoutes adds the routes and rules of the caller's network namespace.
func (n *Node) AddRoutes() {
	names := map[int]string{}
	interfaces, err := net.Interfaces()
	n.noteMissing(err)
	for _, i := range interfaces {
		names[i.Index] = i.Name
	}
	anyTable := &netlink.Route{Table: unix.RT_TABLE_UNSPEC}
	err = netlink.RouteListFilteredIter(netlink.FAMILY_ALL, anyTable, netlink.RT_FILTER_TABLE, func(r netlink.Route) bool {
		if r.Table != unix.RT_TABLE_LOCAL {
			n.Routes = append(n.Routes, describeRoute(&r, names))
		}
		return len(n.Routes) < maxRoutes
	})
	if isFatal(err) {
		n.noteMissing(fmt.Errorf("list routes: %w", err))
	}
	if len(n.Routes) >= maxRoutes {
		n.noteMissing(fmt.Errorf("the routes after the first %d", maxRoutes))
	}
	rules, err := netlink.RuleList(netlink.FAMILY_ALL)
	if isFatal(err) {
		n.noteMissing(fmt.Errorf("list rules: %w", err))
	}
	for _, r := range rules {
		n.Rules = append(n.Rules, fmt.Sprintf("%s mark %#x family %d", r, r.Mark, r.Family))
	}
}

// describeRoute writes a route much as `ip route` does.
func describeRoute(r *netlink.Route, names map[int]string) string {
	text := r.Dst.String()
	hops := r.MultiPath
	if len(hops) == 0 {
		hops = []*netlink.NexthopInfo{{LinkIndex: r.LinkIndex, Gw: r.Gw}}
	}
	for _, hop := range hops {
		if hop.Gw != nil {
			text += " via " + hop.Gw.String()
		}
		if name := names[hop.LinkIndex]; name != "" {
			text += " dev " + name
		}
	}
	if r.Src != nil {
		text += " src " + r.Src.String()
	}
	return text + fmt.Sprintf(" table %d proto %s metric %d", r.Table, r.Protocol, r.Priority)
}
