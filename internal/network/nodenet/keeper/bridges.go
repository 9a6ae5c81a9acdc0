package keeper

import (
	"maps"
	"path/filepath"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

// kubeVirtLinkSuffix is what KubeVirt appends to the name of a pod's interface when it hands the interface
// over to a machine.
const kubeVirtLinkSuffix = "-nic"

// bridgeFinder finds the node's bridges that belong to Holdfast's networks: a pod's interface with an
// address from Holdfast is plugged into each of them.
type bridgeFinder struct {
	node     *netlink.Handle
	netnsDir string
	// known caches the bridge of each attachment. The name is empty for an interface on no bridge.
	known map[nodenet.Attachment]string
}

// findBridges returns the sorted names of the bridges of the attachments.
func (b *bridgeFinder) findBridges(attachments []nodenet.Attachment) []string {
	now := map[nodenet.Attachment]string{}
	for _, a := range attachments {
		name, ok := b.known[a]
		if !ok {
			name, ok = b.findBridge(a)
		}
		if ok {
			now[a] = name
		}
	}
	b.known = now
	return slices.DeleteFunc(slices.Compact(slices.Sorted(maps.Values(now))), func(name string) bool { return name == "" })
}

// findBridge returns the name of the bridge into which a pod's interface is plugged, or "" if there is none.
// The second result is false if the interface cannot be read, as while its pod starts or ends.
func (b *bridgeFinder) findBridge(a nodenet.Attachment) (name string, ok bool) {
	namespace, err := netns.GetFromPath(filepath.Join(b.netnsDir, a.Netns))
	if err != nil {
		return "", false
	}
	defer namespace.Close()
	pod, err := netlink.NewHandleAt(namespace, unix.NETLINK_ROUTE)
	if err != nil {
		return "", false
	}
	defer pod.Close()
	inside, err := pod.LinkByName(a.Interface + kubeVirtLinkSuffix)
	if err != nil {
		inside, err = pod.LinkByName(a.Interface)
	}
	if err != nil {
		return "", false
	}
	if inside.Type() != "veth" {
		return "", true
	}
	port, err := b.node.LinkByIndex(inside.Attrs().ParentIndex)
	if err != nil || port.Attrs().MasterIndex == 0 {
		return "", err == nil
	}
	// A process in the pod could create a veth pair whose peer has the index of another pod's port.
	if id, err := b.node.GetNetNsIdByFd(int(namespace)); err != nil || id < 0 || id != port.Attrs().NetNsID {
		return "", err == nil
	}
	master, err := b.node.LinkByIndex(port.Attrs().MasterIndex)
	if err != nil || master.Type() != "bridge" {
		return "", err == nil
	}
	return master.Attrs().Name, true
}
