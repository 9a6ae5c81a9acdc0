package detect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// maxFrameLen exceeds the length of any ARP packet, and of a neighbour advertisement with its usual options.
const maxFrameLen = 1500

// maxQueuedFrames keeps a flood from prolonging a wait. A socket queues fewer frames than that.
const maxQueuedFrames = 1000

// conversation sends and receives the frames of either ARP or NDP on a pod's link.
type conversation struct {
	*prober
	protocol neighbourProtocol
	// sockets begins with the one on the pod's interface, which is the only one that sends. An ipvlan interface needs a
	// second socket, which listens on its parent.
	sockets []*packet.Conn
}

// converse opens the sockets for the IP family of addr. The caller closes the result.
func (s *prober) converse(addr netip.Addr) (*conversation, error) {
	protocol, err := protocolOf(addr)
	if err != nil {
		return nil, err
	}
	c := &conversation{prober: s, protocol: protocol}
	attrs := s.link.Attrs()
	err = s.podNetns.Do(func(ns.NetNS) error {
		return c.openSocket(&net.Interface{Index: attrs.Index, MTU: attrs.MTU, Name: attrs.Name, HardwareAddr: attrs.HardwareAddr})
	})
	if err == nil && s.link.Type() == "ipvlan" {
		// All ipvlan links of a parent have its MAC address. The parent distributes frames by their IP address, so the
		// answers to a probe arrive only at the parent.
		onParent := func(ns.NetNS) error {
			parent, err := net.InterfaceByIndex(attrs.ParentIndex)
			if err != nil {
				return err
			}
			return c.openSocket(parent)
		}
		if attrs.NetNsID < 0 {
			err = s.podNetns.Do(onParent)
		} else {
			err = onParent(s.podNetns)
		}
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// openSocket opens a socket on an interface in the namespace of the calling thread.
func (c *conversation) openSocket(on *net.Interface) error {
	filter, err := bpf.Assemble(c.protocol.filter())
	if err != nil {
		return err
	}
	socket, err := packet.Listen(on, packet.Datagram, c.protocol.etherType(), &packet.Config{Filter: filter})
	if err != nil {
		return fmt.Errorf("listen on %s: %w", on.Name, err)
	}
	c.sockets = append(c.sockets, socket)
	for _, group := range c.protocol.multicastGroups() {
		if err := socket.JoinGroup(group); err != nil {
			return fmt.Errorf("listen to %s on %s: %w", group, on.Name, err)
		}
	}
	return nil
}

func (c *conversation) close() {
	for _, socket := range c.sockets {
		netns.CloseInBackground(socket)
	}
}

// listen passes each claim to isAwaited until that returns true, or the time is over. It reports whether the awaited
// claim has come. It waits on the last socket, and reads the other one only at the end.
func (c *conversation) listen(ctx context.Context, limit time.Duration, isAwaited func(claim) bool) (bool, error) {
	socket, frame := c.sockets[len(c.sockets)-1], make([]byte, maxFrameLen)
	err := socket.SetReadDeadline(time.Now().Add(limit))
	defer context.AfterFunc(ctx, func() { _ = socket.SetReadDeadline(time.Now()) })()
	for err == nil {
		var n int
		var from net.Addr
		if n, from, err = socket.ReadFrom(frame); err != nil {
			break
		}
		if heard, ok := c.protocol.claimIn(frame[:n], from.(*packet.Addr).HardwareAddr); ok && isAwaited(heard) {
			return true, nil
		}
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) || ctx.Err() != nil {
		return false, cmp.Or(ctx.Err(), fmt.Errorf("wait for an answer: %w", err))
	}
	// On a busy node, the time can be over before this process has looked at an answer that came at once.
	return slices.ContainsFunc(c.sockets, func(s *packet.Conn) bool { return c.readQueued(s, frame, isAwaited) }), nil
}

// readQueued is like [conversation.listen] for the frames that a socket has received already.
func (c *conversation) readQueued(socket *packet.Conn, frame []byte, isAwaited func(claim) bool) (hasCome bool) {
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // It fails only for a closed socket.
		for i := 0; i < maxQueuedFrames && !hasCome; i++ {
			n, from, err := unix.Recvfrom(int(fd), frame, unix.MSG_DONTWAIT)
			sender, ok := from.(*unix.SockaddrLinklayer)
			if err != nil || !ok {
				return
			}
			heard, ok := c.protocol.claimIn(frame[:n], sender.Addr[:macLen])
			hasCome = ok && isAwaited(heard)
		}
	})
	return hasCome
}

// sendProbe asks the host with a MAC address whether it has addr. If to is nil, it asks all hosts.
func (c *conversation) sendProbe(addr netip.Addr, to net.HardwareAddr) error {
	frame, err := c.protocol.probe(c.mac(), addr)
	if err != nil {
		return err
	}
	if to != nil {
		frame.destination = to
	}
	return c.send(frame)
}

func (c *conversation) send(f ethernetFrame) error {
	if _, err := c.sockets[0].WriteTo(f.payload, &packet.Addr{HardwareAddr: f.destination}); err != nil {
		return fmt.Errorf("send a probe: %w", err)
	}
	return nil
}

// askGateway reports whether a gateway answers a request from addr.
func (c *conversation) askGateway(ctx context.Context, addr, gateway netip.Addr) (answered bool, err error) {
	frame, err := c.protocol.request(c.mac(), addr, gateway)
	for i := 0; i < gatewayRequests && !answered && err == nil; i++ {
		if err = c.send(frame); err == nil {
			answered, err = c.listen(ctx, gatewayWait, func(heard claim) bool { return heard.addr == gateway })
		}
	}
	return answered, err
}
