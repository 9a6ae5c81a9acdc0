package coordinator

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// removeConfigFromNode removes from the node what the ADD of a pod's interface has configured there.
func (c *networkConfig) removeConfigFromNode(args *skel.CmdArgs) error {
	node, err := openNode()
	if err != nil {
		return err
	}
	defer node.close()
	conn, err := node.nftables()
	if err != nil {
		return err
	}
	defer conn.close() // Closing may wait for the kernel, so it comes last, outside the lock.
	name := hostVethName(args.ContainerID)
	if args.IfName != c.PodDefaultCniNIC {
		return node.disconnect(conn, func() error { return node.removeRoutes(name, c.PodDefaultCniNIC, args) })
	}
	veth, err := linkByNameOrNil(node, name)
	if err != nil {
		return err
	}
	if veth == nil || veth.Type() != "veth" || isOfOtherContainer(veth, args.ContainerID) {
		return node.disconnect(conn, func() error { return nil })
	}
	// The kernel removes the routes and neighbours when the interface goes down. Deleting the interface waits for an
	// RCU grace period, so that is left to the end of the pod's namespace, which follows this DEL. If the DEL is repeated,
	// or the runtime has let go of the namespace, something else holds that, and the pair is deleted.
	_, noNamespace := os.Stat(args.Netns)
	endsWithNamespace := noNamespace == nil && veth.Attrs().Flags&net.FlagUp != 0
	if err = node.disconnect(conn, func() error { return node.setLinkDown(veth) }); err == nil && endsWithNamespace {
		return nil
	}
	return errors.Join(err, node.removeLink(veth))
}

// disconnect calls removeRoutes under the node's exclusive lock. It then removes the rules and masqueraded addresses
// for which the node has no route left. That also cleans up after pods that ended without a DEL.
func (ns *netnsHandle) disconnect(conn *nftConn, removeRoutes func() error) error {
	if err := netns.Lock(ns.netns); err != nil {
		return err
	}
	defer netns.Unlock(ns.netns)
	if err := removeRoutes(); err != nil {
		return err
	}
	now := &netnsSnapshot{}
	if err := errors.Join(ns.readCoordinatorRoutes(now), ns.readRules(now)); err != nil {
		return err
	}
	return errors.Join(ns.pruneMasquerade(conn, now), ns.removeUnusedRules(now))
}

// isOfOtherContainer reports whether an interface's alias shows that it belongs to another container's veth pair.
func isOfOtherContainer(l netlink.Link, container string) bool {
	alias := l.Attrs().Alias
	return strings.HasPrefix(alias, vethAliasPrefix) && !strings.HasSuffix(alias, " "+container)
}

func (ns *netnsHandle) setLinkDown(l netlink.Link) error {
	if err := ns.LinkSetDown(l); err != nil && !errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("set %s down: %w", l.Attrs().Name, err)
	}
	return nil
}

func (ns *netnsHandle) removeLink(l netlink.Link) error {
	if err := ns.LinkDel(l); err != nil && !errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("remove %s: %w", l.Attrs().Name, err)
	}
	return nil
}

// removeRoutes removes the node's routes and neighbour entries that lead to the pod, except for addresses
// that remain on the pod's other interfaces. It does nothing if the pod's network namespace is gone, because
// the veth pair and its routes have then disappeared too.
func (ns *netnsHandle) removeRoutes(vethName, firstNIC string, args *skel.CmdArgs) error {
	if args.Netns == "" {
		return nil
	}
	pod, err := openPod(args.Netns)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer pod.close()
	podState, now := &netnsSnapshot{}, &netnsSnapshot{}
	if err := pod.readLinks(podState); err != nil {
		return fmt.Errorf("read the network state of the pod: %w", err)
	}
	if err := errors.Join(ns.readPodPort(now, vethName, podState.link(firstNIC)), ns.readCoordinatorRoutes(now)); err != nil {
		return fmt.Errorf("read the network state of the node: %w", err)
	}
	dev := now.link(vethName)
	if first := podState.link(firstNIC); dev == nil && first != nil {
		dev = now.linkByIndex(first.peerIndex)
		if dev != nil && dev.peerIndex != first.index {
			dev = nil
		}
	}
	if dev == nil {
		return nil
	}
	podState.links = slices.DeleteFunc(podState.links, func(l link) bool { return l.name == args.IfName })
	var d namespacePlan
	for _, r := range now.routes {
		if r.dev == dev.name && r.protocol == coordinatorRouteProtocol && !podState.hasAddress(r.destination.Addr()) {
			d.staleRoutes = append(d.staleRoutes, r)
			d.staleNeighbours = append(d.staleNeighbours, neighbour{dev: dev.name, addr: r.destination.Addr()})
		}
	}
	return d.removeStaleRoutesAndNeighbours(ns, now)
}

// syncMasqueradeAndRules makes the node's routing rules and masquerade set match its routes to pods. The caller
// must hold the node's exclusive lock.
func (ns *netnsHandle) syncMasqueradeAndRules() error {
	now, err := ns.readSnapshotWithoutNeighbours()
	if err != nil {
		return err
	}
	_, err = ns.syncMasquerade(now)
	return errors.Join(ns.removeUnusedRules(now), err)
}

// removeUnusedRules removes the coordinator's rules whose tables are empty. The snapshot in now may contain only
// the coordinator's routes, so the function asks the kernel for a table's routes before it removes the rule.
func (ns *netnsHandle) removeUnusedRules(now *netnsSnapshot) error {
	for _, r := range now.rules {
		if r.priority != hostAndReplyRulePriority || r.protocol != coordinatorRouteProtocol || r.hasOtherSelectors || slices.ContainsFunc(now.routes, func(existing route) bool {
			return existing.table == r.table && existing.family() == r.family
		}) {
			continue
		}
		foreign, err := ns.listRoutes(r.family, netlink.Route{Table: r.table})
		if err != nil {
			return err
		}
		if len(foreign) > 0 {
			continue
		}
		if err := ns.RuleDel(r.toNetlink()); err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("remove the rule %d for table %d: %w", r.priority, r.table, err)
		}
	}
	return nil
}

// collectGarbage removes the veth pairs and saved requests of sandboxes that are no longer valid.
func (c *networkConfig) collectGarbage() error {
	node, err := openNode()
	if err != nil {
		return err
	}
	defer node.close()
	if err := netns.Lock(node.netns); err != nil {
		return err
	}
	links, err := netns.Dump(node.LinkList)
	if err != nil {
		return fmt.Errorf("list the interfaces: %w", err)
	}
	removeRequestFiles(RequestsDir(c.Socket), c.isStaleRequest)
	var failed error
	for _, l := range links {
		container, ours := strings.CutPrefix(l.Attrs().Alias, vethAlias("", c.Name))
		isValid := func(valid types.GCAttachment) bool { return valid.ContainerID == container }
		if ours && l.Type() == "veth" && l.Attrs().Name == hostVethName(container) && !slices.ContainsFunc(c.ValidAttachments.List, isValid) {
			failed = errors.Join(failed, node.removeLink(l))
		}
	}
	return errors.Join(failed, node.syncMasqueradeAndRules())
}

// isStaleRequest reports whether the file holds an ADD request of this network for a pod interface that the
// GC does not list as valid.
func (c *networkConfig) isStaleRequest(f requestFile) bool {
	if slices.Contains(c.ValidAttachments.List, types.GCAttachment{ContainerID: f.containerID, IfName: f.ifName}) {
		return false
	}
	s, err := f.read()
	if err != nil {
		return false // The request may belong to another network.
	}
	conf, err := parseConfig(s.Config)
	return err == nil && conf.Name == c.Name
}
