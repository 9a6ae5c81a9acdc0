package detect

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ethernet"
)

// ipv4 resolves addresses by ARP (RFC 826).
type ipv4 struct{}

func (ipv4) etherType() int                      { return int(ethernet.EtherTypeARP) }
func (ipv4) multicastGroups() []net.HardwareAddr { return nil } // ARP uses only broadcasts.

// arpRequest returns a broadcast request. A probe has the sender 0.0.0.0, and
// an announcement requests the sender's own address.
func arpRequest(own net.HardwareAddr, sender, wanted netip.Addr) (frame, error) {
	// The target MAC address is all zero (RFC 5227, section 1.1).
	unknown := make(net.HardwareAddr, macLen)
	p, err := arp.NewPacket(arp.OperationRequest, own, sender, unknown, wanted)
	if err != nil {
		return frame{}, fmt.Errorf("make an ARP request for %s from %s: %w", wanted, own, err)
	}
	payload, err := p.MarshalBinary()
	return frame{payload: payload, destination: ethernet.Broadcast}, err
}

func (ipv4) probe(own net.HardwareAddr, addr netip.Addr) (frame, error) {
	return arpRequest(own, netip.IPv4Unspecified(), addr)
}

func (ipv4) request(own net.HardwareAddr, addr, wanted netip.Addr) (frame, error) {
	return arpRequest(own, addr, wanted)
}

func (ipv4) announcement(own net.HardwareAddr, addr netip.Addr) (frame, error) {
	return arpRequest(own, addr, addr)
}

// conflictingMAC returns the sender's MAC address if the sender uses addr, or is another host that probes for
// addr (RFC 5227, section 2.1.1).
func (ipv4) conflictingMAC(payload []byte, _, own net.HardwareAddr, addr netip.Addr) net.HardwareAddr {
	p, ok := parseARP(payload)
	if !ok {
		return nil
	}
	probing := p.Operation == arp.OperationRequest && p.SenderIP == netip.IPv4Unspecified() &&
		p.TargetIP == addr && p.SenderHardwareAddr.String() != own.String()
	if p.SenderIP == addr || probing {
		return p.SenderHardwareAddr
	}
	return nil
}

func (ipv4) resolvedMAC(payload []byte, _ net.HardwareAddr, wanted netip.Addr) net.HardwareAddr {
	p, ok := parseARP(payload)
	if !ok || p.SenderIP != wanted {
		return nil
	}
	return p.SenderHardwareAddr
}

// parseARP parses an ARP packet for IPv4 on Ethernet.
func parseARP(payload []byte) (p arp.Packet, ok bool) {
	err := p.UnmarshalBinary(payload)
	return p, err == nil && p.ProtocolType == uint16(ethernet.EtherTypeIPv4) && len(p.SenderHardwareAddr) == macLen
}
