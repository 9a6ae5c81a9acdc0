//go:build linux

package ifacer

import (
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// nodeNetns is the network namespace that the plugin was started in, which is the
// node's own (CNI spec, section 2).
type nodeNetns struct {
	netlink   *netlink.Handle
	namespace ns.NetNS
	// undo has a function for each change of the running ADD (change.go).
	undo []func() error
}

// invalidName is a name that no interface can have. A request for such an interface creates nothing.
const invalidName = "/"

// withNodeNetns calls do with the network namespace of the calling thread.
func withNodeNetns(do func(*nodeNetns) error) error {
	namespace, err := ns.GetCurrentNS()
	if err != nil {
		return syscallError("open the node's network namespace", err)
	}
	defer namespace.Close()
	handle, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return syscallError("open a netlink socket", err)
	}
	defer handle.Close()
	return do(&nodeNetns{netlink: handle, namespace: namespace})
}

// links is a snapshot of all network interfaces of a node.
type links []netlink.Link

func (n *nodeNetns) listLinks() (links, error) {
	nodeLinks, err := netns.Dump(n.netlink.LinkList)
	if err != nil {
		return nil, syscallError("list the node's interfaces", err)
	}
	return nodeLinks, nil
}

// findOrCreateLink looks for a link by calling find, and calls create if there is none. It then searches again,
// even if create failed. The reason is that an administrator or another program may have created the link
// meanwhile, with the right or the wrong settings.
func (n *nodeNetns) findOrCreateLink(find func(links) (netlink.Link, error), create func() error) (netlink.Link, error) {
	nodeLinks, err := n.listLinks()
	if err != nil {
		return nil, err
	}
	if link, err := find(nodeLinks); link != nil || err != nil {
		return link, err
	}
	createErr := create()
	if nodeLinks, err = n.listLinks(); err != nil {
		return nil, errors.Join(createErr, err)
	}
	link, err := find(nodeLinks)
	switch {
	case err != nil || link != nil:
		return link, err
	case createErr != nil:
		return nil, createErr
	}
	return nil, syscallError("create an interface", errors.New("another program removes it at once"))
}

// byName returns the link with the given name. If there is none, it returns the link that has it as an
// alternative name (altname), or nil.
func (l links) byName(name string) netlink.Link {
	for _, link := range l {
		if link.Attrs().Name == name {
			return link
		}
	}
	for _, link := range l {
		if slices.Contains(link.Attrs().AltNames, name) {
			return link
		}
	}
	return nil
}

// byIndex returns the link with the index, or nil.
func (l links) byIndex(index int) netlink.Link {
	for _, link := range l {
		if link.Attrs().Index == index {
			return link
		}
	}
	return nil
}

// nameOfIndex returns the name of the link with the index, for messages.
func (l links) nameOfIndex(index int) string {
	if link := l.byIndex(index); link != nil {
		return link.Attrs().Name
	}
	return fmt.Sprintf("interface %d of another namespace", index)
}

func isUp(link netlink.Link) bool { return link.Attrs().Flags&net.FlagUp != 0 }

// smallestMTU returns the smallest MTU of one or more links.
func (l links) smallestMTU() int {
	return slices.MinFunc(l, func(x, y netlink.Link) int { return x.Attrs().MTU - y.Attrs().MTU }).Attrs().MTU
}

// syscallError returns the error of a failed system call, with advice for the user.
func syscallError(action string, err error) error {
	details := "the kernel's log on this node may have the reason"
	switch {
	case errors.Is(err, unix.EPERM) && !mayChangeLinks(): // The bonding driver also answers so for other reasons.
		details = "the container runtime must start the plugin as root, in the network namespace of the node"
	case errors.Is(err, unix.EOPNOTSUPP):
		details = "the node's kernel lacks the driver (load the module 8021q for VLANs, bonding for bonds), or the type of the interface does not support this"
	case errors.Is(err, netlink.ErrDumpInterrupted):
		details = "the node's interfaces change too often to be listed; the request is retried"
	}
	return types.NewError(types.ErrInternal, fmt.Sprintf("cannot %s: %s", action, err), details)
}

// mayChangeLinks reports whether the process has the capability CAP_NET_ADMIN.
func mayChangeLinks() bool {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return err == nil && sets[0].Effective&(1<<unix.CAP_NET_ADMIN) != 0
}
