// Package ifacer implements the CNI plugin "ifacer", which creates bonds and
// VLAN interfaces on the node. In the configuration of a SpiderMultusConfig
// with a VLAN or a bond, it runs before the main plugin and creates that
// plugin's master: the bond, or the VLAN interface "<interface>.<id>" on the
// bond or on a single interface.
//
// These interfaces belong to the node, and all pods in networks with that VLAN share them. Therefore an ADD
// only checks an existing interface against the network's settings, and a DEL keeps it. An interface stays
// until the node reboots or an administrator removes it with `ip link delete`.
//
// An ADD makes all checks before its first change, and undoes its changes if it cannot complete the interfaces.
// Complete interfaces stay even if the pod is refused afterwards, as for a missing carrier: a NIC and a switch may
// need longer than one ADD to bring a link up, and would start again at each retry.
//
// With the key "mainPlugin", the plugin also checks the link to which the main plugin attaches the pod. Networks
// on a bridge need that before the main plugin changes the bridge, and networks without an IPAM have no other
// check. In most of those, the plugin follows the main plugin.
//
//	config.go   the network configuration
//	options.go  the options of a bond, as text and in the kernel
//	effect.go   the options that the kernel would refuse or ignore
//	ensure.go   the checks and the changes of an ADD, in their order
//	bond.go     the bond
//	vlan.go     the VLAN interface
//	inuse.go    what a new bond or VLAN interface would harm
//	master.go   whether the pod's interface fits on its master
//	change.go   the changes to the node, and how they are undone
//	links.go    the node's interfaces
//	uppers.go   the interfaces on top of them, also in pods
//	uplink.go   the check of the main plugin's link
//
// The plugin runs for every pod. It lists the node's interfaces once, while it
// holds a lock, and usually has nothing to do.
package ifacer

import (
	"context"
	"fmt"
	"strings"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"
	"github.com/vishvananda/netlink"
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
	result, err := conf.resultForAddVerb()
	if err != nil {
		return err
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

// resultForAddVerb returns the result that an ADD prints: prevResult, or an empty result.
func (c *networkConfig) resultForAddVerb() (types.Result, error) {
	if c.PrevResult != nil {
		return c.PrevResult, nil
	}
	result, err := (&current.Result{CNIVersion: current.ImplementedSpecVersion}).GetAsVersion(c.CNIVersion)
	if err != nil {
		return nil, types.NewError(types.ErrIncompatibleCNIVersion, fmt.Sprintf("unsupported CNI version %q", c.CNIVersion),
			err.Error())
	}
	return result, nil
}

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
		return nil, types.NewError(types.ErrInvalidNetworkConfig,
			"this node has no interface "+strings.Join(missing, " and no interface "),
			"\"interfaces\" is the master of the SpiderMultusConfig: use an interface that `ip link` shows on every node with pods of the network, or keep these pods off this node")
	}
	return members, nil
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

// missingInterfaceError returns the error with which CHECK reports that a bond or VLAN interface is gone.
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
