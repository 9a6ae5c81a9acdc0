package nettest

import (
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"
)

// Responder adds a host that has no address and answers by [Namespace.Respond]. It returns the host's MAC address.
func (s *Switch) Responder(t testing.TB, answer func(wanted netip.Addr) (claims bool, delay time.Duration)) net.HardwareAddr {
	t.Helper()
	host, mac := s.Host(t)
	host.Respond(t, answer)
	return mac
}

// Respond makes a host answer the ARP requests on its eth0 in its own way. For each request, answer returns whether the
// host claims the address, and how late. On busy cores an answer can come much later than that, unlike the kernel's.
func (n *Namespace) Respond(t testing.TB, answer func(wanted netip.Addr) (claims bool, delay time.Duration)) {
	t.Helper()
	var socket *packet.Conn
	var mac net.HardwareAddr
	n.Do(t, func() error {
		eth0, err := net.InterfaceByName("eth0")
		if err == nil {
			mac = eth0.HardwareAddr
			socket, err = packet.Listen(eth0, packet.Datagram, unix.ETH_P_ARP, nil)
		}
		return err
	})
	var running sync.WaitGroup
	t.Cleanup(func() { socket.Close(); running.Wait() })
	running.Go(func() {
		for buffer := make([]byte, 100); ; {
			length, _, err := socket.ReadFrom(buffer)
			if err != nil {
				return
			}
			var request arp.Packet
			if request.UnmarshalBinary(buffer[:length]) != nil || request.Operation != arp.OperationRequest {
				continue
			}
			claims, delay := answer(request.TargetIP)
			reply, err := arp.NewPacket(arp.OperationReply, mac, request.TargetIP, request.SenderHardwareAddr, request.SenderIP)
			if !claims || err != nil {
				continue
			}
			payload, _ := reply.MarshalBinary() // NewPacket has checked the fields.
			send := func() { _, _ = socket.WriteTo(payload, &packet.Addr{HardwareAddr: request.SenderHardwareAddr}) }
			if delay == 0 {
				send()
			} else {
				time.AfterFunc(delay, send)
			}
		}
	})
}
