//go:build linux

package ifacer

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// upper is an interface that sends through one of the node's links, such as a VLAN interface or a pod's macvlan.
type upper struct {
	netlink.Link
	// lower is the index of the node's link.
	lower int
	// place says in which other network namespace the interface is. It is empty for the node's own.
	place string
}

func (u upper) String() string {
	return fmt.Sprintf("the %s interface %s%s", u.Type(), u.Attrs().Name, u.place)
}

// lowerIndexOf returns the index of the link through which a link sends, or 0. The index belongs to the namespace
// that the link's NetNsID names.
func lowerIndexOf(link netlink.Link) int {
	switch l := link.(type) {
	case *netlink.Veth, *netlink.Netkit:
		return 0 // The kernel reports the other end as the parent.
	case *netlink.Vxlan:
		return l.VtepDevIndex
	}
	return link.Attrs().ParentIndex
}

// listUppers returns the interfaces on top of the node's links, first those of the node itself. The kernel shows a
// pod's interfaces only in the pod's namespace, so the function visits every namespace. That is too slow for each pod.
func (n *nodeNetns) listUppers(nodeLinks links) ([]upper, error) {
	var uppers []upper
	for _, link := range nodeLinks {
		if lower := lowerIndexOf(link); lower != 0 && link.Attrs().NetNsID < 0 {
			uppers = append(uppers, upper{Link: link, lower: lower})
		}
	}
	paths, err := n.listOtherNamespaces()
	if err != nil {
		return nil, syscallError("list the node's network namespaces", err)
	}
	for _, path := range paths {
		found, err := n.listUppersIn(path)
		if err != nil {
			return nil, syscallError("list the interfaces in "+path, err)
		}
		uppers = append(uppers, found...)
	}
	return uppers, nil
}

// listOtherNamespaces returns one path for each network namespace that is mounted, as runtimes do it, or has a thread.
func (n *nodeNetns) listOtherNamespaces() (paths []string, err error) {
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	var candidates []string
	for line := range strings.Lines(string(mounts)) {
		// The fourth field is the mount's root, and the fifth its path (proc_pid_mountinfo(5)).
		if fields := strings.Fields(line); len(fields) > 4 && strings.HasPrefix(fields[3], "net:[") {
			candidates = append(candidates, fields[4])
		}
	}
	threads, _ := filepath.Glob("/proc/[0-9]*/task/*") // The pattern is valid.
	for _, thread := range threads {
		candidates = append(candidates, thread+"/ns/net")
	}
	var file unix.Stat_t
	if err := unix.Fstat(int(n.namespace.Fd()), &file); err != nil {
		return nil, err
	}
	seen := map[uint64]bool{file.Ino: true}
	for _, path := range candidates {
		if unix.Stat(path, &file) == nil && !seen[file.Ino] {
			seen[file.Ino], paths = true, append(paths, path)
		}
	}
	return paths, nil
}

// listUppersIn returns the interfaces of another namespace that send through links of the node.
func (n *nodeNetns) listUppersIn(path string) (uppers []upper, err error) {
	other, err := netns.Open(path)
	if err != nil {
		return nil, nil // The namespace has ended meanwhile.
	}
	defer other.Close()
	inside, err := netns.Netlink(other)
	if err != nil {
		return nil, err
	}
	defer inside.Close()
	all, err := netns.Dump(inside.LinkList)
	if err != nil {
		return nil, err
	}
	// The kernel numbers the node's namespace when it lists the first link that refers to it.
	node, err := inside.GetNetNsIdByFd(int(n.namespace.Fd()))
	if err != nil || node < 0 {
		return nil, err
	}
	for _, link := range all {
		lower := lowerIndexOf(link)
		if lower == 0 || link.Attrs().NetNsID != node {
			continue
		}
		place := " in the network namespace " + path
		// The address only helps to find the pod, so an error is ignored.
		if addrs, _ := inside.AddrList(link, netlink.FAMILY_ALL); len(addrs) > 0 && addrs[0].IP.IsGlobalUnicast() {
			place = " of the pod with the address " + addrs[0].IP.String()
		}
		uppers = append(uppers, upper{Link: link, lower: lower, place: place})
	}
	return uppers, nil
}
