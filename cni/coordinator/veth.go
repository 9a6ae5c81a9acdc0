package coordinator

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"

	"github.com/vishvananda/netlink"
)

// vethPair is the veth pair between a pod and its node.
type vethPair struct {
	hostName, alias string
	hostMAC, podMAC net.HardwareAddr
	mtu             int
}

// newVethPair describes the veth pair of a container. The MAC addresses are derived from the container ID, so
// they stay the same if a repeated ADD creates the pair again. Since they are set explicitly, udev does not
// replace them (systemd.link(5), MACAddressPolicy).
func newVethPair(container, network string, mtu int) *vethPair {
	return &vethPair{
		hostName: hostVethName(container), alias: vethAlias(container, network), mtu: mtu,
		hostMAC: deriveMAC(container, "node"), podMAC: deriveMAC(container, "pod"),
	}
}

// hostVethName returns the name of the node's end of a container's veth pair.
func hostVethName(container string) string {
	return hostVethPrefix + container[:min(len(container), hostVethContainerIDLen)]
}

// deriveMAC hashes a container ID and the name of a veth end to a locally administered unicast MAC address
// (IEEE 802, section 8.4).
func deriveMAC(container, end string) net.HardwareAddr {
	sum := sha256.Sum256([]byte(end + " " + container))
	mac := net.HardwareAddr(sum[:6])
	mac[0] = mac[0]&^1 | 2
	return mac
}

// vethAliasPrefix begins the interface alias of the node's end of a veth pair, which `ip link` shows. GC uses the
// alias to find the pairs of its network.
const vethAliasPrefix = "holdfast "

// vethAlias returns the interface alias for the node's end of a veth pair. The alias contains a digest of the
// network's name, because the name itself may exceed the kernel's limit of 255 bytes.
func vethAlias(container, network string) string {
	sum := sha256.Sum256([]byte(network))
	return fmt.Sprintf("%s%x %s", vethAliasPrefix, sum[:8], container)
}

// createOrAdjust creates the veth pair. If the pair exists, it corrects the MTU, MAC addresses and alias. It
// returns the node's and the pod's end.
func (p *vethPair) createOrAdjust(node, pod *netnsHandle) (nodeEnd, podEnd link, err error) {
	outer, inner, err := p.findOrCreateEnds(node, pod)
	if err != nil {
		return link{}, link{}, err
	}
	if err := errors.Join(p.setEndMTUAndMAC(node, outer, p.hostMAC), p.setEndMTUAndMAC(pod, inner, p.podMAC), p.setAlias(node, outer)); err != nil {
		return link{}, link{}, err
	}
	nodeEnd, podEnd = linkFromNetlink(outer), linkFromNetlink(inner)
	nodeEnd.mac, nodeEnd.alias, podEnd.mac = p.hostMAC.String(), p.alias, p.podMAC.String()
	return nodeEnd, podEnd, nil
}

func (p *vethPair) findOrCreateEnds(node, pod *netnsHandle) (outer, inner netlink.Link, err error) {
	if outer, inner, err = p.findEnds(node, pod); err != nil {
		return nil, nil, err
	}
	if areVethPeers(outer, inner) {
		return outer, inner, nil
	}
	if outer != nil {
		// The node's end belongs to an earlier network namespace of the container.
		if err := node.LinkDel(outer); err != nil {
			return nil, nil, fmt.Errorf("remove the old %s: %w", p.hostName, err)
		}
	}
	if inner != nil {
		return nil, nil, configError(fmt.Sprintf("the pod has an interface %s that the coordinator has not made", podVethName),
			"choose other names for the interfaces of the pod's networks")
	}
	if err := p.create(node, pod); err != nil {
		return nil, nil, err
	}
	if outer, inner, err = p.findEnds(node, pod); err != nil {
		return nil, nil, err
	}
	if outer == nil || inner == nil {
		return nil, nil, fmt.Errorf("find the new veth pair of %s: %w", p.hostName, fs.ErrNotExist)
	}
	return outer, inner, nil
}

// findEnds returns the node's and the pod's end of the pair. A missing end is nil.
func (p *vethPair) findEnds(node, pod *netnsHandle) (nodeEnd, podEnd netlink.Link, err error) {
	if nodeEnd, err = linkByNameOrNil(node, p.hostName); err != nil {
		return nil, nil, err
	}
	podEnd, err = linkByNameOrNil(pod, podVethName)
	return nodeEnd, podEnd, err
}

func linkByNameOrNil(s *netnsHandle, name string) (netlink.Link, error) {
	l, err := s.LinkByName(name)
	if _, missing := errors.AsType[netlink.LinkNotFoundError](err); missing {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("find the interface %s: %w", name, err)
	}
	return l, nil
}

func areVethPeers(a, b netlink.Link) bool {
	areVeths := a != nil && b != nil && a.Type() == "veth" && b.Type() == "veth"
	return areVeths && a.Attrs().ParentIndex == b.Attrs().Index && b.Attrs().ParentIndex == a.Attrs().Index
}

// create creates the veth pair in one step, with one end on the node and the other in the pod.
func (p *vethPair) create(node, pod *netnsHandle) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MTU = p.hostName, p.mtu
	// By default, the kernel creates a queue for each processor, and then waits until it can disable all but one.
	attrs.NumTxQueues, attrs.NumRxQueues = 1, 1
	veth := netlink.NewVeth(attrs)
	veth.PeerName, veth.PeerMTU, veth.PeerNamespace = podVethName, uint32(p.mtu), netlink.NsFd(int(pod.netns.Fd()))
	veth.HardwareAddr, veth.PeerHardwareAddr = p.hostMAC, p.podMAC
	if err := node.LinkAdd(veth); err != nil {
		return fmt.Errorf("create the veth pair of %s and the pod's %s: %w", p.hostName, podVethName, err)
	}
	return nil
}

func (p *vethPair) setEndMTUAndMAC(in *netnsHandle, end netlink.Link, mac net.HardwareAddr) error {
	attrs := end.Attrs()
	if attrs.MTU != p.mtu {
		if err := in.LinkSetMTU(end, p.mtu); err != nil {
			return fmt.Errorf("set the MTU of %s to %d: %w", attrs.Name, p.mtu, err)
		}
	}
	if !slices.Equal(attrs.HardwareAddr, mac) {
		if err := in.LinkSetHardwareAddr(end, mac); err != nil {
			return fmt.Errorf("set the MAC address of %s: %w", attrs.Name, err)
		}
	}
	return nil
}

func (p *vethPair) setAlias(node *netnsHandle, outer netlink.Link) error {
	if outer.Attrs().Alias == p.alias {
		return nil
	}
	if err := node.LinkSetAlias(outer, p.alias); err != nil {
		return fmt.Errorf("set the alias of %s: %w", p.hostName, err)
	}
	return nil
}
