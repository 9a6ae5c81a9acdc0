package detect

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

const macLen = 6

type prober struct {
	podNetns ns.NetNS
	link     netlink.Link
}

// withProber sets the pod's interface up, waits until it passes frames, and calls use. Each error begins with action
// and the interface's name.
func withProber(ctx context.Context, action, path, ifname string, use func(*prober) error) error {
	pod, err := netns.Open(path)
	s := &prober{podNetns: pod}
	if err == nil {
		defer pod.Close()
		err = pod.Do(func(ns.NetNS) error { return s.findAndSetLinkUp(ifname) })
	}
	if err != nil {
		return fmt.Errorf("%s %s in %s: %w", action, ifname, path, err)
	}
	if err = s.awaitCarrier(ctx); err == nil {
		err = use(s)
	}
	if err != nil {
		return fmt.Errorf("%s %s: %w", action, ifname, err)
	}
	return nil
}

// findAndSetLinkUp finds the interface and sets it up, on a thread in the pod's namespace.
func (s *prober) findAndSetLinkUp(ifname string) (err error) {
	s.link, err = netlink.LinkByName(ifname)
	if _, missing := errors.AsType[netlink.LinkNotFoundError](err); missing {
		return fmt.Errorf("%w %s", ErrNoLink, ifname)
	}
	if err != nil {
		return fmt.Errorf("find the interface %s: %w", ifname, err)
	}
	attrs := s.link.Attrs()
	if attrs.RawFlags&unix.IFF_NOARP != 0 || len(attrs.HardwareAddr) != macLen {
		return fmt.Errorf("%w on %s", ErrNoNeighbours, ifname)
	}
	if attrs.RawFlags&unix.IFF_UP != 0 {
		return nil
	}
	if err := netlink.LinkSetUp(s.link); err != nil {
		return fmt.Errorf("set %s up: %w", ifname, err)
	}
	return nil
}

func (s *prober) mac() net.HardwareAddr { return s.link.Attrs().HardwareAddr }

// awaitCarrier waits until the link passes frames. It returns ErrNoCarrier after carrierTimeout.
func (s *prober) awaitCarrier(ctx context.Context) error {
	if s.passesFrames(s.link) {
		return nil
	}
	over, tick := time.After(carrierTimeout), time.Tick(probeInterval/50)
	for {
		link, err := s.readLink()
		if err != nil || s.passesFrames(link) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-over:
			return ErrNoCarrier
		case <-tick:
		}
	}
}

func (s *prober) readLink() (link netlink.Link, err error) {
	err = s.podNetns.Do(func(ns.NetNS) error {
		link, err = netlink.LinkByIndex(s.link.Attrs().Index)
		return err
	})
	return link, err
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

// packetSockets are the packet sockets for either ARP or NDP. The first socket is bound to the pod's
// interface, and is the only one that sends. An ipvlan interface needs a second socket, which listens on its
// parent.
type packetSockets []*packet.Conn

func (s *prober) openPacketSockets(p neighbourProtocol) (conns packetSockets, err error) {
	attrs := s.link.Attrs()
	err = s.podNetns.Do(func(ns.NetNS) (err error) {
		own := &net.Interface{Index: attrs.Index, MTU: attrs.MTU, Name: attrs.Name, HardwareAddr: attrs.HardwareAddr}
		conns, err = conns.openAndAppendSocket(own, p)
		return err
	})
	if err == nil && s.link.Type() == "ipvlan" {
		// All ipvlan links of a parent have its MAC address. The parent
		// distributes frames by IP address, which this link does not have yet,
		// so replies arrive only at the parent.
		parent := func(ns.NetNS) error {
			on, err := net.InterfaceByIndex(attrs.ParentIndex)
			if err == nil {
				conns, err = conns.openAndAppendSocket(on, p)
			}
			return err
		}
		if attrs.NetNsID < 0 {
			err = s.podNetns.Do(parent)
		} else {
			err = parent(s.podNetns)
		}
	}
	if err != nil {
		conns.close()
		return nil, err
	}
	return conns, nil
}

// openAndAppendSocket opens a socket on an interface in the namespace of the calling thread, and appends it to s.
func (s packetSockets) openAndAppendSocket(iface *net.Interface, p neighbourProtocol) (packetSockets, error) {
	conn, err := packet.Listen(iface, packet.Datagram, p.etherType(), nil)
	if err != nil {
		return s, fmt.Errorf("listen on %s: %w", iface.Name, err)
	}
	s = append(s, conn)
	for _, group := range p.multicastGroups() {
		if err := conn.JoinGroup(group); err != nil {
			return s, fmt.Errorf("listen to %s on %s: %w", group, iface.Name, err)
		}
	}
	return s, nil
}

func (s packetSockets) close() {
	for _, conn := range s {
		netns.CloseInBackground(conn)
	}
}

func (s packetSockets) send(f ethernetFrame) error {
	if _, err := s[0].WriteTo(f.payload, &packet.Addr{HardwareAddr: f.destination}); err != nil {
		return fmt.Errorf("send a probe: %w", err)
	}
	return nil
}

// sendUntilAnswered sends a frame up to maxSends times, probeInterval apart, and passes each received frame
// to match. It returns the first MAC address that match returns, or nil if no frame matches.
func (s packetSockets) sendUntilAnswered(ctx context.Context, f ethernetFrame, maxSends int, match func(payload []byte, from net.HardwareAddr) net.HardwareAddr) (net.HardwareAddr, error) {
	found := make(chan net.HardwareAddr, len(s))
	var listening sync.WaitGroup
	defer listening.Wait()
	for _, conn := range s {
		if err := conn.SetReadDeadline(time.Time{}); err != nil {
			return nil, err
		}
		listening.Go(func() { receiveUntilMatch(conn, match, found) })
		defer conn.SetReadDeadline(time.Unix(1, 0)) // A deadline in the past stops receiveUntilMatch.
	}
	tick := time.Tick(probeInterval)
	for range maxSends {
		if err := s.send(f); err != nil {
			return nil, err
		}
		select {
		case mac := <-found:
			return mac, nil
		case <-tick:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return nil, nil
}

// receiveUntilMatch reads frames until match returns a MAC address for one of them, or until the read
// deadline passes. It sends that address to the channel matchedMAC.
func receiveUntilMatch(conn *packet.Conn, match func([]byte, net.HardwareAddr) net.HardwareAddr, matchedMAC chan<- net.HardwareAddr) {
	buffer := make([]byte, 1<<16)
	for {
		n, from, err := conn.ReadFrom(buffer)
		if err != nil {
			return
		}
		sender, ok := from.(*packet.Addr)
		if !ok {
			continue
		}
		if mac := match(buffer[:n], sender.HardwareAddr); mac != nil {
			matchedMAC <- mac
			return
		}
	}
}
