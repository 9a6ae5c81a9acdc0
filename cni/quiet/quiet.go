// Package quiet is the CNI plugin "holdfast-quiet". It follows a plugin that leaves the pod's interface
// down, such as bridge with disableContainerInterface, gives the interface its addresses and sets it up.
//
// In the pod of a virtual machine, the interface has the machine's MAC address until KubeVirt takes it over.
// During a live migration, the machine is still running on another node at that time, and a single frame from
// this pod would make the switches send the machine's traffic to this node. The interface cannot stay down,
// because KubeVirt reads the gateway from its routes. So the interface is up but sends nothing (silence.go).
// In any other pod, the interface announces its addresses.
//
// DEL, CHECK, GC and STATUS are the same as in the IPAM plugin, because everything except the addresses
// disappears with the pod's network namespace.
package quiet

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"
	"github.com/containernetworking/cni/pkg/version"
	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"go4.org/netipx"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/cni/internal/announce"
	"github.com/holdfast-ipam/holdfast/cni/internal/sysctl"
)

// secondaryNICRouteMetric is the base metric for routes of interfaces other than eth0. It is higher than the
// metric of eth0's routes (0 for IPv4, 1024 for IPv6), so that the kernel prefers eth0.
const secondaryNICRouteMetric = 2000

// Add implements the CNI verb ADD. It requests addresses from the agent, and configures the pod's interface
// with them.
func Add(ctx context.Context, args *skel.CmdArgs) error {
	conf, err := parseConfig(args)
	if err != nil {
		return types.NewError(types.ErrInvalidNetworkConfig, "invalid configuration of the plugin holdfast-quiet", err.Error())
	}
	var own *current.Result
	result := conf.prevResult
	if err := cni.Allocate(ctx, args, func(answer *cni.AddResult) error {
		if err := ns.WithNetNSPath(args.Netns, func(ns.NetNS) error {
			return configureInterface(result.Interfaces[conf.interfaceIndex], answer)
		}); err != nil {
			return types.NewError(types.ErrInternal, "configure interface "+args.IfName+" of the pod", err.Error())
		}
		if own = answer.Result(); answer.Machine {
			return nil
		}
		if err := announce.Result(ctx, args, own); err != nil {
			return types.NewError(types.ErrInternal, err.Error(), "the request is retried")
		}
		return nil
	}); err != nil {
		return err
	}
	for _, ip := range own.IPs {
		ip.Interface = &conf.interfaceIndex
	}
	result.IPs, result.Routes = append(result.IPs, own.IPs...), append(result.Routes, own.Routes...)
	if result.DNS.IsEmpty() {
		result.DNS = own.DNS
	}
	return types.PrintResult(result, conf.cniVersion)
}

type networkConfig struct {
	cniVersion string
	prevResult *current.Result
	// interfaceIndex is the index of the pod's interface in prevResult.Interfaces.
	interfaceIndex int
}

func parseConfig(args *skel.CmdArgs) (conf networkConfig, err error) {
	var text types.NetConf
	if err := errors.Join(json.Unmarshal(args.StdinData, &text), version.ParsePrevResult(&text)); err != nil {
		return conf, err
	}
	conf = networkConfig{cniVersion: text.CNIVersion, prevResult: &current.Result{}}
	if text.PrevResult != nil {
		if conf.prevResult, err = current.NewResultFromResult(text.PrevResult); err != nil {
			return conf, err
		}
	}
	conf.interfaceIndex = slices.IndexFunc(conf.prevResult.Interfaces, func(i *current.Interface) bool {
		return i != nil && i.Name == args.IfName && i.Sandbox != ""
	})
	if conf.interfaceIndex < 0 {
		return conf, fmt.Errorf("no earlier plugin has made interface %s: put this one behind bridge in a list of plugins", args.IfName)
	}
	return conf, nil
}

// configureInterface sets the addresses and routes of the interface, sets it up, and notes its MAC address in
// inResult. It must run in the pod's network namespace.
func configureInterface(inResult *current.Interface, answer *cni.AddResult) error {
	link, err := netlink.LinkByName(inResult.Name)
	if err != nil {
		return err
	}
	inResult.Mac = link.Attrs().HardwareAddr.String()
	if answer.Machine {
		if err := silenceInterface(link.Attrs()); err != nil {
			return err
		}
	}
	for _, a := range answer.Addresses {
		if err := addAddress(link, a.Prefix); err != nil {
			return fmt.Errorf("add address %s: %w", a.Prefix, err)
		}
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return fmt.Errorf("set it up: %w", err)
	}
	for _, r := range answer.Routes {
		route := toNetlinkRoute(r, answer, link.Attrs())
		if err := netlink.RouteReplace(&route); err != nil {
			return fmt.Errorf("add the route to %s: %w", r.Destination, err)
		}
	}
	return nil
}

func addAddress(link netlink.Link, prefix netip.Prefix) error {
	addr := netlink.Addr{IPNet: netipx.PrefixIPNet(prefix)}
	if prefix.Addr().Is6() {
		addr.Flags = unix.IFA_F_NODAD
		if err := sysctl.SetIfPresent(sysctl.OfInterface("ipv6", link.Attrs().Name, "disable_ipv6"), "0"); err != nil {
			return err
		}
	}
	return netlink.AddrReplace(link, &addr)
}

// toNetlinkRoute converts a route of the answer for the interface link. A route without a gateway goes through
// the gateway of the address, as with the reference CNI plugins, or else is an on-link route.
func toNetlinkRoute(r cni.Route, answer *cni.AddResult, link *netlink.LinkAttrs) netlink.Route {
	route := netlink.Route{LinkIndex: link.Index, Dst: netipx.PrefixIPNet(r.Destination), MTU: r.MTU, AdvMSS: r.AdvMSS, Priority: r.Priority}
	if link.Name != "eth0" {
		route.Priority = cmp.Or(r.Priority, secondaryNICRouteMetric+link.Index)
	}
	if r.Table != nil {
		route.Table = *r.Table
	}
	if r.Scope != nil {
		route.Scope = netlink.Scope(*r.Scope)
	}
	gateway := r.Gateway
	for _, a := range answer.Addresses {
		if route.Scope < netlink.SCOPE_LINK && a.Prefix.Addr().Is4() == r.Destination.Addr().Is4() {
			gateway = cmp.Or(gateway, a.Gateway)
		}
	}
	route.Gw = gateway.AsSlice()
	return route
}
