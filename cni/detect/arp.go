package detect

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ethernet"
	"golang.org/x/net/bpf"
)

// arpProtocol resolves addresses by ARP (RFC 826).
type arpProtocol struct{}

func (arpProtocol) etherType() int                      { return int(ethernet.EtherTypeARP) }
func (arpProtocol) filter() []bpf.Instruction           { return nil }
func (arpProtocol) multicastGroups() []net.HardwareAddr { return nil } // ARP uses only broadcasts.

func (arpProtocol) request(ownMAC net.HardwareAddr, sender, wanted netip.Addr) (ethernetFrame, error) {
	// The target MAC address is all zero (RFC 5227, section 1.1).
	unknown := make(net.HardwareAddr, macLen)
	p, err := arp.NewPacket(arp.OperationRequest, ownMAC, sender, unknown, wanted)
	if err != nil {
		return ethernetFrame{}, fmt.Errorf("make an ARP request for %s from %s: %w", wanted, ownMAC, err)
	}
	payload, err := p.MarshalBinary()
	return ethernetFrame{payload: payload, destination: ethernet.Broadcast}, err
}

func (p arpProtocol) probe(ownMAC net.HardwareAddr, addr netip.Addr) (ethernetFrame, error) {
	return p.request(ownMAC, netip.IPv4Unspecified(), addr)
}

func (p arpProtocol) announcement(ownMAC net.HardwareAddr, addr netip.Addr) (ethernetFrame, error) {
	return p.request(ownMAC, addr, addr)
}

// claimIn returns the sender of an ARP packet for IPv4 on Ethernet.
func (arpProtocol) claimIn(payload []byte, _ net.HardwareAddr) (claim, bool) {
	var p arp.Packet
	if p.UnmarshalBinary(payload) != nil || p.ProtocolType != uint16(ethernet.EtherTypeIPv4) || len(p.SenderHardwareAddr) != macLen {
		return claim{}, false
	}
	return claim{p.SenderIP, [macLen]byte(p.SenderHardwareAddr)}, !p.SenderIP.IsUnspecified()
}
