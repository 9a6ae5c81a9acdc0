package detect

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ethernet"
)

// arpProtocol resolves addresses by ARP (RFC 826).
type arpProtocol struct{}

func (arpProtocol) etherType() int                      { return int(ethernet.EtherTypeARP) }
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

// conflictingMAC returns the MAC address of an ARP packet's sender if the sender uses addr, or is another
// host that probes for addr (RFC 5227, section 2.1.1). Otherwise it returns nil.
func (arpProtocol) conflictingMAC(payload []byte, _, ownMAC net.HardwareAddr, addr netip.Addr) net.HardwareAddr {
	p, ok := parseARP(payload)
	if !ok {
		return nil
	}
	probing := p.Operation == arp.OperationRequest && p.SenderIP == netip.IPv4Unspecified() &&
		p.TargetIP == addr && p.SenderHardwareAddr.String() != ownMAC.String()
	if p.SenderIP == addr || probing {
		return p.SenderHardwareAddr
	}
	return nil
}

func (arpProtocol) resolvedMAC(payload []byte, _ net.HardwareAddr, wanted netip.Addr) net.HardwareAddr {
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
