package keeper

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/coordinator"
)

// mainRulePriority is the priority of the kernel's rule that selects the main table.
const mainRulePriority = 32766

// checkForeignRules reports if a routing rule of another program, such as a VPN client, keeps packets from
// their route to a pod. The check asks the kernel for the route to one pod within the destination of each
// foreign rule and route, so its cost does not grow with the number of pods.
func (c *nodeChecker) checkForeignRules(family int, readRoutes func() (*podRouting, error)) ([]finding, error) {
	rules, err := c.kernel.RuleList(family)
	if err != nil {
		return nil, fmt.Errorf("list the routing rules of the node: %w", err)
	}
	rules = slices.DeleteFunc(rules, func(r netlink.Rule) bool { return !mayDivertPackets(r) })
	if len(rules) == 0 {
		return nil, nil
	}
	routes, err := readRoutes()
	if err != nil || len(routes.podAddrs) == 0 {
		return nil, err
	}
	suspects := slices.Clone(routes.foreignDestinations)
	for _, r := range rules {
		destination, _ := destinationOf(&netlink.Route{Dst: r.Dst, Family: family})
		suspects = append(suspects, destination)
	}
	for _, suspect := range suspects {
		for _, addr := range routes.sampleAddrsIn(suspect) {
			if c.describeDiversion(addr, routes) == "" {
				continue
			}
			// The pod may have ended or moved since the dump.
			if routes, err = readPodRouting(c.kernel, family, c.routes.isRoutedAddress); err != nil {
				return nil, err
			}
			if outcome := c.describeDiversion(addr, routes); outcome != "" {
				return []finding{{message: fmt.Sprintf("a routing rule of another program %s for pods in %s: see `ip rule`, "+
					"and exempt the pools' subnets from that rule unless it leads to the pods", outcome, suspect)}}, nil
			}
		}
	}
	return nil, nil
}

// mayDivertPackets reports whether a rule belongs to another program, and applies to unmarked packets before
// the main table does.
func mayDivertPackets(r netlink.Rule) bool {
	isOwn := r.Protocol == coordinator.Protocol || r.Protocol == RouteProtocolNumber
	needsMark := r.Mark != 0 && !r.Invert
	return !isOwn && !needsMark && r.Priority < mainRulePriority && r.Table != unix.RT_TABLE_LOCAL
}

// sampleAddrsIn returns addresses in a network that may belong to pods: the network's first address, the
// first address with a route to a pod of another node, and the first address of a local pod.
func (p *podRouting) sampleAddrsIn(network netip.Prefix) []netip.Addr {
	samples := []netip.Addr{network.Addr()}
	first, _ := slices.BinarySearchFunc(p.podAddrs, network.Addr(), netip.Addr.Compare)
	sampled := map[bool]bool{}
	for _, addr := range p.podAddrs[first:] {
		if !network.Contains(addr) || len(sampled) == 2 {
			break
		}
		if isLocal := p.local[addr] != nil; !sampled[isLocal] {
			samples, sampled[isLocal] = append(samples, addr), true
		}
	}
	return samples
}

// describeDiversion says what happens to packets for a pod's address. It returns "" if they take the expected
// route, or if the address is not a pod's.
func (c *nodeChecker) describeDiversion(addr netip.Addr, routes *podRouting) string {
	want, ok := routes.expected.Lookup(addr)
	if !ok || want.Type != unix.RTN_UNICAST {
		return ""
	}
	if want.Protocol != RouteProtocolNumber && routes.local[addr] == nil {
		return ""
	}
	got, err := c.kernel.RouteGet(addr.AsSlice())
	// These errors stand for the route types blackhole, prohibit and unreachable.
	for _, refusal := range []error{unix.EINVAL, unix.EACCES, unix.ENETUNREACH, unix.EHOSTUNREACH} {
		if errors.Is(err, refusal) {
			return "discards packets"
		}
	}
	if err != nil || len(got) == 0 {
		return ""
	}
	isOwnTable := slices.Contains([]int{want.Table, unix.RT_TABLE_LOCAL}, got[0].Table)
	isSameHop := slices.Contains(linksOf(want), got[0].LinkIndex) && want.Gw.Equal(got[0].Gw)
	if isOwnTable || isSameHop {
		return ""
	}
	return fmt.Sprintf("selects table %d", got[0].Table)
}
