// Package detect probes the link of a starting pod: whether another host uses the pod's addresses, and
// whether its gateways answer.
//
// The pod's interface exists and has no addresses yet, so the kernel cannot
// send these probes. The package builds the frames itself and sends them
// through packet sockets. For IPv4 it sends ARP probes (RFC 5227, section
// 2.1.1), for IPv6 neighbour solicitations from the unspecified address (RFC
// 4862, section 5.4). It waits much less than these documents say, because the
// pod's start waits for it, and it needs no link-local address.
//
// The package cannot detect a host that is switched off, that answers late, or that is behind a switch port
// that does not forward yet.
package detect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"
)

// These constants set the number and timing of probes. A host on the same link answers within a millisecond,
// or about ten under load. Probes are repeated because frames get lost. Confirming that an address is free
// takes all probes, 0.3 s, where RFC 5227 waits 4 to 7 s.
const (
	conflictProbeCount = 3
	// gatewayProbeCount exceeds conflictProbeCount because a busy router answers ARP late. Probing stops at
	// the first answer.
	gatewayProbeCount = 5
	// probeInterval is how long to wait for an answer after each probe.
	probeInterval = 100 * time.Millisecond
	// carrierTimeout limits how long a link may take to detect its carrier after it was set up. Virtual links
	// detect it at once, but NIC drivers may poll every two seconds.
	carrierTimeout = 3 * time.Second
)

// Probe returns these errors for links that cannot be probed.
var (
	// ErrNoLink means that the interface does not exist. Some main plugins,
	// such as ptp, create it only after they have requested addresses.
	ErrNoLink = errors.New("there is no interface")
	// ErrNoNeighbours means that the link is not Ethernet or does not use ARP,
	// like ipvlan in mode l3.
	ErrNoNeighbours = errors.New("there are no neighbours")
	// ErrNoCarrier means that the link does not transmit frames: a cable is
	// missing, or the parent interface is down.
	ErrNoCarrier = errors.New("there is no carrier")
)

// Target is an address to probe or to announce.
type Target struct {
	// Addr is the pod's future address.
	Addr netip.Addr
	// Conflict requests a probe for other hosts that use Addr.
	Conflict bool
	// Gateway, if valid, is probed with Addr as the source. Both addresses must be of the same IP family.
	Gateway netip.Addr
}

// Finding is the result of probing one Target. Its Addr repeats the Addr of that Target.
type Finding struct {
	Addr netip.Addr
	// UsedBy is the MAC address of the host that uses Addr, or nil.
	UsedBy net.HardwareAddr
	// NoGateway is set if the target's gateway did not answer.
	NoGateway bool
}

// Probe sets the interface up in the network namespace at path, probes all targets in parallel, and announces
// each address that passes its probes (RFC 5227, section 2.3; RFC 4861, section 7.2.6). It returns one
// finding for each target, in order. After a conflict it does not probe the gateway, since the pod must not
// use the address.
//
// On a link with a carrier, Probe takes at most 1 s, and 0.3 s if the addresses are free and the gateways
// answer. It returns [ErrNoLink], [ErrNoNeighbours] or [ErrNoCarrier] for a link that cannot be probed, and
// passes on errors from the namespace, the link and its sockets.
func Probe(ctx context.Context, path, ifname string, targets []Target) ([]Finding, error) {
	findings := make([]Finding, len(targets))
	err := withProber(ctx, "probe for addresses on", path, ifname, func(s *prober) error {
		group, ctx := errgroup.WithContext(ctx)
		for i, target := range targets {
			group.Go(func() (err error) {
				findings[i], err = s.probeTarget(ctx, target)
				return err
			})
		}
		err := group.Wait()
		// Silence means nothing if the link has lost its carrier meanwhile.
		link, unreadable := s.readLink()
		if unreadable == nil && !isRunning(link) {
			return ErrNoCarrier
		}
		return cmp.Or(err, unreadable)
	})
	if err != nil {
		return nil, err
	}
	return findings, nil
}

// probeTarget probes one target, and announces its address if the probes find no problem.
func (s *prober) probeTarget(ctx context.Context, t Target) (f Finding, err error) {
	f.Addr = t.Addr
	p, err := protocolOf(t.Addr)
	if err != nil {
		return f, err
	}
	conns, err := s.openPacketSockets(p)
	if err != nil {
		return f, err
	}
	defer conns.close()
	if t.Conflict {
		frame, err := p.probe(s.mac(), t.Addr)
		if err != nil {
			return f, err
		}
		f.UsedBy, err = conns.sendUntilAnswered(ctx, frame, conflictProbeCount, func(payload []byte, senderMAC net.HardwareAddr) net.HardwareAddr {
			return p.conflictingMAC(payload, senderMAC, s.mac(), t.Addr)
		})
		if err != nil || f.UsedBy != nil {
			return f, err
		}
	}
	if t.Gateway.IsValid() {
		frame, err := p.request(s.mac(), t.Addr, t.Gateway)
		if err != nil {
			return f, err
		}
		gateway, err := conns.sendUntilAnswered(ctx, frame, gatewayProbeCount, func(payload []byte, senderMAC net.HardwareAddr) net.HardwareAddr {
			return p.resolvedMAC(payload, senderMAC, t.Gateway)
		})
		if f.NoGateway = gateway == nil; err != nil || f.NoGateway {
			return f, err
		}
	}
	frame, err := p.announcement(s.mac(), t.Addr)
	if err != nil {
		return f, err
	}
	// If the announcement gets lost, the neighbours' caches are updated later.
	_ = conns.send(frame)
	return f, nil
}

// neighbourProtocol resolves addresses of one family: ARP or neighbour discovery.
type neighbourProtocol interface {
	etherType() int
	// multicastGroups returns the multicast MAC addresses to listen on.
	multicastGroups() []net.HardwareAddr
	// probe returns a request for addr with an unspecified source address, so that no neighbour caches the
	// sender.
	probe(ownMAC net.HardwareAddr, addr netip.Addr) (ethernetFrame, error)
	// conflictingMAC returns the MAC address of a host that, according to a received frame, uses addr or
	// probes for it too. It returns nil for other frames.
	conflictingMAC(payload []byte, senderMAC, ownMAC net.HardwareAddr, addr netip.Addr) net.HardwareAddr
	// request returns a frame that asks for the MAC address of wanted, with addr as the source.
	request(ownMAC net.HardwareAddr, addr, wanted netip.Addr) (ethernetFrame, error)
	// resolvedMAC returns the MAC address of wanted if a received frame contains it, or nil.
	resolvedMAC(payload []byte, senderMAC net.HardwareAddr, wanted netip.Addr) net.HardwareAddr
	// announcement returns a frame that updates the neighbours' caches for addr.
	announcement(ownMAC net.HardwareAddr, addr netip.Addr) (ethernetFrame, error)
}

type ethernetFrame struct {
	payload     []byte
	destination net.HardwareAddr
}

func protocolOf(addr netip.Addr) (neighbourProtocol, error) {
	switch {
	case addr.Is4():
		return arpProtocol{}, nil
	case addr.Is6() && !addr.Is4In6():
		return ndpProtocol{}, nil
	}
	return nil, fmt.Errorf("%q cannot be the address of a pod", addr)
}
