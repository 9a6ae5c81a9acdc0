package coordinator

import (
	"cmp"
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

// planRouterRank orders the learned default routes in the main table. Those of defaultRouteNIC come first, unless it has a
// declared one. The declared routes follow, then the learned ones of the first interface, and then those of the others.
func (p *interfacePlanner) planRouterRank() {
	isFirst := p.ifName == p.firstNIC
	if !p.tunePodRoutes || isFirst && len(p.nic.globalAddrsOf(ipv6)) == 0 {
		return
	}
	rank := routerRank{metric: podlink.BehindDeclared, isDispensable: len(p.findDefaultRoutes(ipv6, p.nic)) > 0}
	switch {
	case p.ifName == p.defaultRouteNIC && !rank.isDispensable:
		rank.metric = podlink.DeclaredMetric - 1
	case !isFirst:
		rank.metric += p.nic.index
		rank.dropsEarlier = p.running == nil && len(p.nic.globalAddrsOf(ipv6)) > 0 // Its announcement asks the routers again.
	}
	p.plan.routerRank = rank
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
// [interfacePlanner.planRouterRank] puts first. Linux before 5.12 gives that metric to every learned route, and would
// follow whichever router claims the higher preference.
func (d *namespacePlan) addLead(pod *netnsSnapshot, names []string, chosen string) {
	tied := filter(pod.routes, func(r route) bool {
		isDefault := r.table == unix.RT_TABLE_MAIN && r.destination == ipv6.defaultPrefix() && pod.link(r.dev) != nil
		return isDefault && r.protocol != learnedProtocol && r.metric <= podlink.DeclaredMetric
	})
	if len(tied) < 2 || slices.ContainsFunc(tied, func(r route) bool { return r.metric < podlink.DeclaredMetric }) {
		return
	}
	place := func(r route) int {
		switch {
		case !pod.isLearned(r):
			return -2
		case len(pod.link(r.dev).globalAddrsOf(ipv6)) == 0:
			return len(names)
		case r.dev == chosen:
			return -3
		}
		return slices.Index(names, r.dev)
	}
	lead := slices.MinFunc(tied, func(a, b route) int { return cmp.Compare(place(a), place(b)) })
	lacksRank := func(r route) bool { return pod.isLearned(r) && slices.Contains(names, r.dev) }
	if slices.ContainsFunc(tied, lacksRank) && slices.ContainsFunc(tied, func(r route) bool { return r.dev != lead.dev }) {
		lead.metric, lead.protocol = leadMetric, learnedProtocol
		d.routes = append(d.routes, lead)
	}
}
