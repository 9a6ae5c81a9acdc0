package detect

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

const macLen = 6

// carrierTimeout limits how long a link may take to detect its carrier after it was set up. Virtual links
// detect it at once, but NIC drivers may poll every two seconds.
const carrierTimeout, carrierPollInterval = 3 * time.Second, 2 * time.Millisecond

// prober is an open interface of a pod.
type prober struct {
	podNetns ns.NetNS
	kernel   *netlink.Handle
	link     netlink.Link
}

// withProber sets the pod's interface up, waits until it passes frames, and calls use. Each error begins with action
// and the interface's name.
func withProber(ctx context.Context, action, path, ifname string, use func(*prober) error) error {
	s, err := openProber(path, ifname)
	if err != nil {
		return fmt.Errorf("%s %s in %s: %w", action, ifname, path, err)
	}
	defer s.close()
	if err = s.setUp(ctx); err == nil {
		err = use(s)
	}
	if err != nil {
		return fmt.Errorf("%s %s: %w", action, ifname, err)
	}
	return nil
}

// openProber finds an interface that has neighbours. The caller closes the result.
func openProber(path, ifname string) (*prober, error) {
	pod, err := netns.Open(path)
	if err != nil {
		return nil, err
	}
	kernel, err := netns.Netlink(pod)
	if err != nil {
		pod.Close()
		return nil, fmt.Errorf("open a netlink socket: %w", err)
	}
	s := &prober{podNetns: pod, kernel: kernel}
	s.link, err = linkOrErrNoLink(kernel.LinkByName(ifname))
	if err == nil && (s.link.Attrs().RawFlags&unix.IFF_NOARP != 0 || len(s.mac()) != macLen) {
		err = ErrNoNeighbours
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func linkOrErrNoLink(link netlink.Link, err error) (netlink.Link, error) {
	if _, missing := errors.AsType[netlink.LinkNotFoundError](err); missing {
		return nil, ErrNoLink
	}
	return link, err
}

func (s *prober) close() {
	s.kernel.Close()
	s.podNetns.Close()
}

func (s *prober) mac() net.HardwareAddr { return s.link.Attrs().HardwareAddr }

// setUp sets the link up, and waits until it passes frames. It returns ErrNoCarrier after carrierTimeout.
func (s *prober) setUp(ctx context.Context) error {
	if s.passesFrames(s.link) {
		return nil
	}
	if s.link.Attrs().RawFlags&unix.IFF_UP == 0 {
		if err := s.kernel.LinkSetUp(s.link); err != nil {
			return fmt.Errorf("set it up: %w", err)
		}
	}
	for over := time.Now().Add(carrierTimeout); time.Now().Before(over); {
		link, err := s.readLink()
		if err != nil || s.passesFrames(link) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(carrierPollInterval):
		}
	}
	return ErrNoCarrier
}

func (s *prober) readLink() (netlink.Link, error) {
	return linkOrErrNoLink(s.kernel.LinkByIndex(s.link.Attrs().Index))
}

// addresses returns the addresses of all interfaces of the pod.
func (s *prober) addresses(family int) ([]netlink.Addr, error) {
	return netns.Dump(func() ([]netlink.Addr, error) { return s.kernel.AddrList(nil, family) })
}

// answersForOwnPod reports whether the pod has an address, and a MAC address is one of the pod's. Linux answers for
// an address on every interface.
func (s *prober) answersForOwnPod(mac net.HardwareAddr, addr netip.Addr) (bool, error) {
	own, err := s.addresses(netlink.FAMILY_ALL)
	if err != nil || !slices.ContainsFunc(own, func(a netlink.Addr) bool { return a.IP.Equal(addr.AsSlice()) }) {
		return false, err
	}
	links, err := netns.Dump(s.kernel.LinkList)
	return slices.ContainsFunc(links, func(l netlink.Link) bool { return slices.Equal(l.Attrs().HardwareAddr, mac) }), err
}

// passesFrames reports whether a frame gets past the pod's interface. For a veth, the node's end has to be
// running too, because a bridge drops the frames of a port until then.
func (s *prober) passesFrames(link netlink.Link) bool {
	if !isRunning(link) || link.Type() != "veth" {
		return isRunning(link)
	}
	port, err := netlink.LinkByIndex(link.Attrs().ParentIndex)
	if err != nil || port.Attrs().ParentIndex != link.Attrs().Index || isRunning(port) {
		return true
	}
	// An index is unique only within a namespace, so this may be another pair's end.
	id, err := netlink.GetNetNsIdByFd(int(s.podNetns.Fd()))
	return err != nil || id < 0 || id != port.Attrs().NetNsID
}

// isRunning reports whether a link has a carrier (IFF_LOWER_UP), and the kernel has acted on it (IFF_RUNNING). The
// second flag follows the first up to a second late, in both directions.
func isRunning(link netlink.Link) bool {
	const both = unix.IFF_LOWER_UP | unix.IFF_RUNNING
	return link.Attrs().RawFlags&both == both
}
