package coordinator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/containernetworking/cni/pkg/skel"
	current "github.com/containernetworking/cni/pkg/types/100"
	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/cni/detect"
	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// maxNeighboursAsked limits the requests with which an ADD corrects the caches of neighbours.
const maxNeighboursAsked = 256

// announceAddresses announces each address of the interface, because neighbours may still cache the MAC
// address of an earlier pod. The interface's routers and the hosts in misinformed also get a request of their
// own, which updates them even if they ignore announcements. It does nothing on a link without carrier or ARP.
func announceAddresses(ctx context.Context, args *skel.CmdArgs, nic *link, result *current.Result, misinformed []netip.Addr) error {
	var own []netip.Addr
	for _, a := range nic.globalAddrs() {
		own = append(own, a.prefix.Addr())
	}
	if len(own) == 0 {
		return nil
	}
	neighbours := append(routersOf(result, args.IfName), misinformed...)
	err := detect.Announce(ctx, args.Netns, args.IfName, own, neighbours[:min(len(neighbours), maxNeighboursAsked)])
	if errors.Is(err, detect.ErrNoNeighbours) || errors.Is(err, detect.ErrNoCarrier) {
		return nil
	}
	return err
}

// routersOf returns the gateways of an interface's addresses and routes in a CNI result, each once.
func routersOf(result *current.Result, ifName string) []netip.Addr {
	_, gateways := gatewaysFromResult(result, ifName)
	routers := slices.Collect(maps.Values(gateways))
	for _, r := range result.Routes {
		if router := addrFromNetIP(r.GW); router.IsValid() {
			routers = append(routers, router)
		}
	}
	slices.SortFunc(routers, netip.Addr.Compare)
	return slices.Compact(routers)
}

// hostsThatAsked returns the neighbours of an interface whose MAC address the pod knows. Each may have asked
// for the pod's address, and has cached the interface's present MAC address then.
func hostsThatAsked(pod *netnsHandle, nic netlink.Link) (hosts []netip.Addr, err error) {
	all, err := netns.Dump(func() ([]netlink.Neigh, error) { return pod.NeighList(nic.Attrs().Index, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list the neighbours of %s: %w", nic.Attrs().Name, err)
	}
	for _, n := range all {
		if addr := addrFromNetIP(n.IP); addr.IsValid() && n.State&(netlink.NUD_STALE|netlink.NUD_DELAY|netlink.NUD_PROBE|netlink.NUD_REACHABLE) != 0 {
			hosts = append(hosts, addr)
		}
	}
	return hosts, nil
}
