package detect

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"go4.org/netipx"
)

// An answer to a broadcast does not prove that a host has the address. Two kinds of devices answer for others:
//
//   - A switch that suppresses ARP, as in EVPN, answers from its cache, also for a pod that has ended. It answers only
//     broadcasts, and forwards a question that is sent to one MAC address (RFC 9161, section 3.3).
//   - A router with a local proxy answers for the whole subnet.
//
// So each host that answers is examined by questions to its own MAC address. It is a holder if it answers for the
// address, and not for all of some others.

const (
	// A holder has to answer minAnswers of examinationRounds questions. One answer may be a late one to the broadcast,
	// and one frame may get lost.
	examinationRounds, minAnswers = 3, 2
	// maxSuspects limits the time that a flood of answers can cost.
	maxSuspects = 4
)

// inquiry is the search for another holder of one address.
type inquiry struct {
	*conversation
	addr   netip.Addr
	decoys []netip.Addr
	// suspects have claimed addr, in this order. answers counts their claims of addr and of the decoys.
	suspects [][macLen]byte
	answers  map[claim]int
}

// findHolder returns the MAC address of another host that has the target's address, or nil.
func findHolder(ctx context.Context, c *conversation, t Target) (net.HardwareAddr, error) {
	q := &inquiry{conversation: c, addr: t.Prefix.Addr(), decoys: decoysFor(t.Prefix), answers: map[claim]int{}}
	if len(t.Suspect) == macLen {
		q.note(claim{q.addr, [macLen]byte(t.Suspect)})
	}
	probes, wait, examinationWait := t.Effort.timing()
	examined := 0
	for range probes {
		if err := c.sendProbe(q.addr, nil); err != nil {
			return nil, err
		}
		if _, err := c.listen(ctx, wait, func(heard claim) bool { q.note(heard); return false }); err != nil {
			return nil, err
		}
		for ; examined < len(q.suspects); examined++ {
			mac := q.suspects[examined]
			if holds, err := q.examine(ctx, mac, examinationWait); err != nil {
				return nil, err
			} else if holds {
				return mac[:], nil
			}
		}
	}
	return nil, nil
}

func (q *inquiry) note(heard claim) {
	isSuspect := slices.Contains(q.suspects, heard.mac)
	if heard.addr == q.addr && !isSuspect && len(q.suspects) < maxSuspects {
		q.suspects, isSuspect = append(q.suspects, heard.mac), true
	}
	if isSuspect && (heard.addr == q.addr || slices.Contains(q.decoys, heard.addr)) {
		q.answers[heard]++
	}
}

// examine reports whether a suspect has the address. The decoys are asked for first, so that a proxy's answers for
// them precede its answer for the address.
func (q *inquiry) examine(ctx context.Context, mac [macLen]byte, wait time.Duration) (bool, error) {
	if isOwn, err := q.answersForOwnPod(mac[:], q.addr); isOwn || err != nil {
		return false, err
	}
	own := claim{q.addr, mac}
	before := q.answers[own]
	for range examinationRounds {
		for _, addr := range append(slices.Clone(q.decoys), q.addr) {
			if err := q.sendProbe(addr, mac[:]); err != nil {
				return false, err
			}
		}
		if _, err := q.listen(ctx, wait, func(heard claim) bool { q.note(heard); return heard == own }); err != nil {
			return false, err
		}
		isProxy := !slices.ContainsFunc(q.decoys, func(decoy netip.Addr) bool { return q.answers[claim{decoy, mac}] == 0 })
		if isProxy {
			return false, nil
		}
	}
	return q.answers[own]-before >= minAnswers, nil
}

// decoysFor returns an address in each of the other three quarters of an address's subnet, except for the first and
// the last address of the subnet. A host with many addresses is unlikely to have all of them.
func decoysFor(p netip.Prefix) (decoys []netip.Addr) {
	const minHostBits = 3
	subnet := netip.PrefixFrom(p.Addr(), min(p.Bits(), p.Addr().BitLen()-minHostBits)).Masked()
	for quarter := 1; quarter < 4; quarter++ {
		b := p.Addr().AsSlice()
		for i := range 2 {
			if bit := subnet.Bits() + i; quarter&(1<<i) != 0 {
				b[bit/8] ^= 0x80 >> (bit % 8)
			}
		}
		if decoy, _ := netip.AddrFromSlice(b); decoy != subnet.Addr() && decoy != netipx.PrefixLastIP(subnet) {
			decoys = append(decoys, decoy)
		}
	}
	return decoys
}
