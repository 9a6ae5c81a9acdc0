package probe

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

const (
	// maxPacketBytes is the size of the largest IP packet, and smallPacketBytes is one that passes wherever any does.
	maxPacketBytes, smallPacketBytes = 65535, 128
	// transportHeaderBytes is the size of the header of UDP, and also of that of an ICMP echo.
	transportHeaderBytes = 8
	// resendInterval is the time between two small packets.
	resendInterval = 100 * time.Millisecond
	// attemptsPerSize is how many packets of a size have to get lost, because a router may limit its replies.
	attemptsPerSize = 3
)

// echoer exchanges packets with one target.
type echoer struct {
	Target
	conn  net.PacketConn
	token string
	// round is in each packet, so that a late reply does not count for a later size.
	round  byte
	buffer []byte
}

func newEchoer(target Target, token string) (*echoer, error) {
	protocol := unix.IPPROTO_UDP
	if target.IsGateway {
		if protocol = unix.IPPROTO_ICMP; target.To.Is6() {
			protocol = unix.IPPROTO_ICMPV6
		}
	}
	conn, err := openSocket(netip.AddrPortFrom(target.From, 0), protocol)
	return &echoer{Target: target, conn: conn, token: token, buffer: make([]byte, maxPacketBytes)}, err
}

// openSocket opens a UDP socket or a ping socket that never fragments, whatever the kernel has learnt of a path. Its
// IPv6 address may still be tentative.
func openSocket(local netip.AddrPort, protocol int) (net.PacketConn, error) {
	family, level, options := unix.AF_INET6, unix.IPPROTO_IPV6, map[int]int{unix.IPV6_MTU_DISCOVER: unix.IPV6_PMTUDISC_PROBE, unix.IPV6_DONTFRAG: 1, unix.IPV6_FREEBIND: 1}
	var address unix.Sockaddr = &unix.SockaddrInet6{Addr: local.Addr().As16(), Port: int(local.Port())}
	if local.Addr().Is4() {
		family, level, options = unix.AF_INET, unix.IPPROTO_IP, map[int]int{unix.IP_MTU_DISCOVER: unix.IP_PMTUDISC_PROBE}
		address = &unix.SockaddrInet4{Addr: local.Addr().As4(), Port: int(local.Port())}
	}
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, protocol)
	if err != nil {
		return nil, fmt.Errorf("open a socket: %w", err)
	}
	file := os.NewFile(uintptr(fd), "socket")
	defer file.Close()
	for option, value := range options {
		err = errors.Join(err, unix.SetsockoptInt(fd, level, option, value))
	}
	if err = errors.Join(err, unix.Bind(fd, address)); err != nil {
		return nil, fmt.Errorf("open a socket at %s: %w", local.Addr(), err)
	}
	return net.FilePacketConn(file)
}

// findLargest returns the size of the largest packet that comes back, up to mtu, or 0 if the target falls silent.
func (e *echoer) findLargest(ctx context.Context, mtu int, patience time.Duration) int {
	passing, failing := smallPacketBytes, min(mtu, maxPacketBytes)+1
	for size := failing - 1; size > passing; size = (passing + failing) / 2 {
		passes, isKnown := e.passes(ctx, size, patience)
		switch {
		case !isKnown:
			return 0
		case passes:
			passing = size
		default:
			failing = size
		}
	}
	return passing
}

// passes sends a packet of a size, and then a small one. If only the small one comes back, the other was lost. So
// the verdict needs no time-out, and holds on a busy node.
func (e *echoer) passes(ctx context.Context, size int, patience time.Duration) (passes, isKnown bool) {
	e.round++
	for range attemptsPerSize {
		_ = e.send(size) // A packet that is too large for this end does not pass either.
		answers, isLarge, _ := e.sendUntilAnswered(ctx, patience)
		if !answers || isLarge {
			return answers, answers
		}
	}
	return false, true
}

// sendUntilAnswered sends small packets until a packet of this round comes back, and reports whether that is a large one.
// The error is that of the last packet, if it could not be sent.
func (e *echoer) sendUntilAnswered(ctx context.Context, patience time.Duration) (answers, isLarge bool, err error) {
	for end := time.Now().Add(patience); time.Now().Before(end) && ctx.Err() == nil; {
		err = errors.Join(e.send(smallPacketBytes), e.conn.SetReadDeadline(time.Now().Add(resendInterval)))
		for {
			n, _, failed := e.conn.ReadFrom(e.buffer)
			if failed != nil {
				break
			}
			if bytes.Contains(e.buffer[:n], e.mark()) {
				return true, n > smallPacketBytes-e.ipHeaderBytes(), nil
			}
		}
	}
	return false, false, err
}

// mark begins the payload of each packet.
func (e *echoer) mark() []byte { return append([]byte(e.token), e.round) }

func (e *echoer) ipHeaderBytes() int {
	if e.To.Is4() {
		return ipv4.HeaderLen
	}
	return ipv6.HeaderLen
}

// send sends an IP packet of a size.
func (e *echoer) send(size int) (err error) {
	payload := make([]byte, size-e.ipHeaderBytes()-transportHeaderBytes)
	copy(payload, e.mark())
	if e.IsGateway {
		request := icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{Seq: int(e.round), Data: payload}}
		if e.To.Is6() {
			request.Type = ipv6.ICMPTypeEchoRequest
		}
		if payload, err = request.Marshal(nil); err != nil {
			return err
		}
	}
	_, err = e.conn.WriteTo(payload, net.UDPAddrFromAddrPort(netip.AddrPortFrom(e.To, Port)))
	return err
}
