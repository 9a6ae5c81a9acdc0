package coordinator

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"go4.org/netipx"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/podlink"
)

// leadMetric precedes the metrics of all ranks. It equals none, because a copy would then collide with a learned route.
const leadMetric = podlink.DeclaredMetric - 2

// routerRank holds the arguments of [podlink.RankRouters]. The zero value changes nothing.
type routerRank struct {
	metric        int
	isDispensable bool
	// dropsEarlier is set if a route that the interface has learned before it had its rank would take the lead.
	dropsEarlier bool
}

// routerMetric orders the learned default routes in the main table. Those of the chosen interface come first. The
// declared routes follow, then the learned ones of the first interface, and then those of the others.
func routerMetric(nic *link, isFirst, isChosen bool) int {
	switch {
	case isChosen:
		return podlink.DeclaredMetric - 1
	case isFirst:
		return podlink.BehindDeclared
	}
	return podlink.BehindDeclared + nic.index
}

// planRouterRank gives the interface its [routerMetric]. The routers of defaultRouteNIC are chosen unless it has a
// declared default route.
func (p *interfacePlanner) planRouterRank() {
	isFirst, hasAddress := p.ifName == p.firstNIC, len(p.nic.globalAddrsOf(ipv6)) > 0
	if !p.tunePodRoutes || isFirst && !hasAddress {
		return
	}
	hasDeclared := len(p.findDefaultRoutes(ipv6, p.nic)) > 0
	isChosen := p.ifName == p.defaultRouteNIC && !hasDeclared
	p.plan.routerRank = routerRank{
		metric: routerMetric(p.nic, isFirst, isChosen), isDispensable: hasDeclared,
		dropsEarlier: !isFirst && !isChosen && hasAddress && p.running == nil, // Its announcement asks the routers again.
	}
}

func (r routerRank) apply(pod *netnsHandle, nic *link) error {
	if r.metric == 0 {
		return nil
	}
	err := pod.netns.Do(func(ns.NetNS) error { return podlink.RankRouters(nic.name, r.metric, r.isDispensable) })
	if err != nil || !r.dropsEarlier {
		return err
	}
	everywhere := netipx.PrefixIPNet(netip.PrefixFrom(netip.IPv6Unspecified(), 0))
	for _, metric := range []int{podlink.DeclaredMetric, podlink.BehindDeclared} {
		for err = nil; err == nil; { // Each router has a route of its own.
			err = pod.RouteDel(&netlink.Route{LinkIndex: nic.index, Dst: everywhere, Protocol: unix.RTPROT_RA, Priority: metric})
		}
		if !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("remove the default routes that %s has learned: %w", nic.name, err)
		}
	}
	return nil
}

// addLead decides between IPv6 default routes that share the kernel's metric, by a copy of the one that
// [routerMetric] puts first. Linux before 5.12 gives that metric to every learned route, and would follow whichever
// router claims the higher preference.
func (d *namespacePlan) addLead(pod *netnsSnapshot, names []string, chosen string) {
	tied := filter(pod.routes, func(r route) bool {
		isDefault := r.table == unix.RT_TABLE_MAIN && r.destination == ipv6.defaultPrefix() && pod.link(r.dev) != nil
		return isDefault && r.protocol != learnedProtocol && r.metric <= podlink.DeclaredMetric
	})
	if len(tied) < 2 || slices.ContainsFunc(tied, func(r route) bool { return r.metric < podlink.DeclaredMetric }) {
		return
	}
	lacksRank := func(r route) bool { return pod.isLearned(r) && slices.Contains(names, r.dev) }
	dueMetric := func(r route) int {
		switch nic := pod.link(r.dev); {
		case pod.isLearned(r) && len(nic.globalAddrsOf(ipv6)) == 0:
			return podlink.LastResort
		case lacksRank(r):
			return routerMetric(nic, r.dev == names[0], r.dev == chosen)
		}
		return r.metric
	}
	lead := slices.MinFunc(tied, func(a, b route) int { return dueMetric(a) - dueMetric(b) })
	if slices.ContainsFunc(tied, lacksRank) && slices.ContainsFunc(tied, func(r route) bool { return r.dev != lead.dev }) {
		lead.metric, lead.protocol = leadMetric, learnedProtocol
		d.routes = append(d.routes, lead)
	}
}
