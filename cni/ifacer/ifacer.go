//go:build linux

package ifacer

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"strings"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"
	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/cni/internal/uplink"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/nodeinfo"
)

// Add implements ADD (CNI spec, section 2). It creates the network's missing
// interfaces on the node and sets them up. It prints prevResult or, as the
// first plugin of a chain, an empty result, since the pod gets no interface.
// The errors of all verbs are *types.Error.
func Add(args *skel.CmdArgs) error {
	conf, err := parseConfig(args.StdinData)
	if err != nil {
		return err
	}
	result := conf.PrevResult
	if result == nil {
		if result, err = (&current.Result{CNIVersion: current.ImplementedSpecVersion}).GetAsVersion(conf.CNIVersion); err != nil {
			return types.NewError(types.ErrIncompatibleCNIVersion, fmt.Sprintf("unsupported CNI version %q", conf.CNIVersion), err.Error())
		}
	}
	switch {
	case !conf.onlyChecksLink():
		err = withNodeNetns(conf.ensureInterfaces)
	case conf.podInterface.isOnNodeLink() && conf.PrevResult == nil: // Otherwise the kernel has accepted the interface.
		err = withNodeNetns(conf.checkMaster)
	}
	if err != nil {
		return err
	}
	if conf.MainPlugin != nil {
		if err := conf.guardUplink(context.Background(), args); err != nil {
			return err
		}
	}
	return types.PrintResult(result, conf.CNIVersion)
}

// Check implements CHECK (CNI spec, section 2). It fails if an interface of the
// network is missing, is down, or differs from the network's settings.
func Check(args *skel.CmdArgs) error {
	conf, err := parseConfig(args.StdinData)
	if err != nil || conf.onlyChecksLink() {
		return err
	}
	return withNodeNetns(conf.checkNodeInterfacesMatch)
}

// Del implements DEL (CNI spec, section 2). It keeps the interfaces, because
// other pods may use them.
func Del(*skel.CmdArgs) error { return nil }

// GC implements GC (CNI spec 1.1.0, section 2). It does nothing, because the bonds and VLAN interfaces belong
// to the node and not to any pod.
func GC(*skel.CmdArgs) error { return nil }

// Ready implements STATUS (CNI spec 1.1.0, section 2). It always succeeds,
// because an ADD on a working link depends on no other program.
func Ready(*skel.CmdArgs) error { return nil }

// findConfiguredLinks returns the links that c.Interfaces names. It fails if a link is missing or is named twice.
func (c *networkConfig) findConfiguredLinks(nodeLinks links) (links, error) {
	var members links
	var missing []string
	for _, name := range c.Interfaces {
		if link := nodeLinks.byName(name); link != nil {
			if other := members.byIndex(link.Attrs().Index); other != nil {
				return nil, configError(fmt.Sprintf("\"interfaces\" has %s twice: %s is an alternative name of it", other.Attrs().Name, name), "list each interface once")
			}
			members = append(members, link)
		} else {
			missing = append(missing, name)
		}
	}
	if len(missing) > 0 {
		return nil, missingMasterError(missing...)
	}
	return members, nil
}

func missingMasterError(names ...string) error {
	nics := "those that `ip link` shows"
	if all, err := nodeinfo.ReadLinks(); err == nil {
		nics = all.DescribeNICs()
	}
	return types.NewError(types.ErrInvalidNetworkConfig, "this node has no interface "+strings.Join(names, " and no interface "),
		"its NICs are "+nics+". Make one of them the network's master, or keep the pod off this node")
}

// checkNodeInterfacesMatch returns an error for the first interface that is missing, is down, or differs from
// the network's settings.
func (c *networkConfig) checkNodeInterfacesMatch(n *nodeNetns) error {
	nodeLinks, err := n.listLinks()
	if err != nil {
		return err
	}
	members, err := c.findConfiguredLinks(nodeLinks)
	if err != nil {
		return err
	}
	parent := members[0]
	if c.Bond != nil {
		if parent, err = c.Bond.findExisting(nodeLinks, members); err != nil {
			return err
		}
		if parent == nil {
			return missingInterfaceError("bond", c.Bond.Name)
		}
	}
	if err := checkLinkIsUp(parent); err != nil || c.VlanID == 0 {
		return err
	}
	v := c.vlanOn(parent)
	link, err := v.findExisting(nodeLinks)
	if err != nil {
		return err
	}
	if link == nil {
		return missingInterfaceError("VLAN interface", v.name)
	}
	return checkLinkIsUp(link)
}

func missingInterfaceError(kind, name string) error {
	return types.NewError(types.ErrInternal, fmt.Sprintf("the %s %s is missing on this node", kind, name),
		"recreate the pod, which has lost its interface; the next ADD creates the missing one again")
}

func checkLinkIsUp(link netlink.Link) error {
	if isUp(link) {
		return nil
	}
	name := link.Attrs().Name
	return types.NewError(types.ErrInternal, fmt.Sprintf("the interface %s is down", name),
		fmt.Sprintf("run `ip link set %s up`, or start another pod of the network on this node", name))
}

// guardUplink refuses a pod whose main plugin would attach it to a link that leads nowhere, and keeps the MTU
// of the main plugin's bridge. Before the main plugin, a refusal changes nothing on the node.
func (c *networkConfig) guardUplink(ctx context.Context, args *skel.CmdArgs) error {
	ctx, cancel := context.WithTimeout(ctx, cni.AddTimeout)
	defer cancel()
	network := uplink.Describe(args.StdinData, args.Netns, args.IfName)
	// The pod's gateway is not known here, so any address of the node on the bridge may be that gateway.
	mayBeGateway := func(netip.Addr) bool { return true }
	isEnabled := func() bool {
		agent := cni.Client{Socket: cmp.Or(c.Socket, cni.DefaultSocket), Patience: cni.AddPatience}
		status, err := agent.Status(ctx)
		return err != nil || status.LinkDetection // If no agent answers, the setting's default applies.
	}
	if fault := network.Check(ctx, isEnabled, mayBeGateway); fault != nil {
		return types.NewError(types.ErrTryAgainLater, fault.Problem, fault.Remedy)
	}
	if err := network.KeepBridgeMTU(ctx); err != nil {
		return types.NewError(types.ErrInternal, err.Error(), "the request is retried")
	}
	return nil
}
