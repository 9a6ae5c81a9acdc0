// Package announce tells a link of a new pod's addresses, for which its neighbours may still cache the MAC address of
// an earlier pod. The last of Holdfast's plugins in a network calls it: the coordinator, holdfast-quiet or the IPAM.
package announce

import (
	"context"
	"iter"
	"net/netip"
	"slices"

	"github.com/containernetworking/cni/pkg/skel"
	current "github.com/containernetworking/cni/pkg/types/100"
	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/cni/detect"
)

// maxNeighboursAsked limits the requests with which an ADD corrects the caches of neighbours.
const maxNeighboursAsked = 256

// Addresses sets the pod's interface up, and announces the addresses own as soon as the link passes frames. The
// interface need not have them yet. Its routers in result, and the hosts in misinformed, also get a request of their
// own, which updates them even if they ignore announcements.
//
// The function does nothing on a link without carrier or ARP. It also does nothing without a namespace or interface,
// because some main plugins ask their IPAM first.
func Addresses(ctx context.Context, args *skel.CmdArgs, own []netip.Addr, result *current.Result, misinformed []netip.Addr) error {
	if len(own) == 0 {
		return nil
	}
	neighbours := append(routersOf(result, args.IfName), misinformed...)
	err := detect.Announce(ctx, args.Netns, args.IfName, own, neighbours[:min(len(neighbours), maxNeighboursAsked)])
	if detect.IsOffLink(err) {
		return nil
	}
	return err
}

// Result calls [Addresses] for the addresses that a CNI result has for the pod's interface.
func Result(ctx context.Context, args *skel.CmdArgs, result *current.Result) error {
	var own []netip.Addr
	for ip := range ConfigurationsOf(result, args.IfName) {
		if addr, ok := netipx.FromStdIP(ip.Address.IP); ok {
			own = append(own, addr)
		}
	}
	return Addresses(ctx, args, own, result, nil)
}

// ConfigurationsOf returns the addresses of a CNI result that name the interface, or none.
func ConfigurationsOf(result *current.Result, ifName string) iter.Seq[*current.IPConfig] {
	return func(yield func(*current.IPConfig) bool) {
		for _, ip := range result.IPs {
			i := ip.Interface
			namesInterface := i != nil && *i >= 0 && *i < len(result.Interfaces) && result.Interfaces[*i].Name == ifName
			if (i == nil || namesInterface) && !yield(ip) {
				return
			}
		}
	}
}

// routersOf returns the gateways of an interface's addresses and of the routes in a CNI result, each once.
func routersOf(result *current.Result, ifName string) (routers []netip.Addr) {
	for ip := range ConfigurationsOf(result, ifName) {
		if router, ok := netipx.FromStdIP(ip.Gateway); ok {
			routers = append(routers, router)
		}
	}
	for _, r := range result.Routes {
		if router, ok := netipx.FromStdIP(r.GW); ok {
			routers = append(routers, router)
		}
	}
	slices.SortFunc(routers, netip.Addr.Compare)
	return slices.Compact(routers)
}
