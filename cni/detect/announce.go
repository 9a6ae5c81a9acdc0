package detect

import (
	"context"
	"fmt"
	"net/netip"

	"golang.org/x/sync/errgroup"
)

// Announce tells the link that the interface has the addresses own, and waits for no answer. It sends a
// gratuitous ARP or an unsolicited neighbour advertisement for each address. Some hosts ignore those, but
// every host updates its cache from a request for its own address (RFC 826; RFC 4861, section 7.2.3). So
// Announce also sends such a request to each of the neighbours, from each address of the same IP family.
//
// The errors are those of [Probe].
func Announce(ctx context.Context, path, ifname string, own, neighbours []netip.Addr) error {
	s, err := openProber(path, ifname)
	if err != nil {
		return fmt.Errorf("announce the addresses of %s in %s: %w", ifname, path, err)
	}
	defer s.close()
	if err := s.awaitCarrier(ctx); err != nil {
		return fmt.Errorf("announce the addresses of %s: %w", ifname, err)
	}
	// Closing a packet socket takes milliseconds, so the addresses do not wait for each other.
	var group errgroup.Group
	for _, addr := range own {
		group.Go(func() error { return s.announce(addr, neighbours) })
	}
	if err := group.Wait(); err != nil {
		return fmt.Errorf("announce the addresses of %s: %w", ifname, err)
	}
	return nil
}

// announce sends the frames of [Announce] for one address.
func (s *prober) announce(addr netip.Addr, neighbours []netip.Addr) error {
	p, err := protocolOf(addr)
	if err != nil {
		return err
	}
	frame, err := p.announcement(s.mac(), addr)
	if err != nil {
		return err
	}
	frames := []ethernetFrame{frame}
	for _, neighbour := range neighbours {
		if neighbour.Is4() != addr.Is4() || neighbour == addr {
			continue
		}
		if frame, err = p.request(s.mac(), addr, neighbour); err != nil {
			return err
		}
		frames = append(frames, frame)
	}
	conns, err := s.openPacketSockets(p)
	if err != nil {
		return err
	}
	defer conns.close()
	for _, frame := range frames {
		_ = conns.send(frame) // If a frame gets lost, that neighbour's cache is updated later.
	}
	return nil
}
