//go:build linux

package ifacer

import (
	"errors"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/vishvananda/netlink"
)

const (
	// lacpTimeout is how long the ADD that sets an LACP bond up waits for the switch, and lacpPollInterval is the
	// interval between two checks. A negotiation takes two seconds and a few messages (IEEE 802.1AX, Aggregate_Wait_Time).
	lacpTimeout      = 4 * time.Second
	lacpPollInterval = 50 * time.Millisecond
	// lacpCollecting and lacpDistributing are the bits of a port's LACP state that say that it receives and sends frames.
	lacpCollecting   = 1 << 4
	lacpDistributing = 1 << 5
)

var errNegotiating = errors.New("the bond is still negotiating with the switch")

// awaitLACP waits until the switch receives on all members of an LACP bond that has just been set up. Such a bond has a
// carrier earlier, and loses the frames that announce its first pods. After lacpTimeout the ADD goes on, because a bond
// also works with some of its members, and with a switch that does not answer.
func (n *nodeNetns) awaitLACP(members links) {
	isNegotiating := func(member netlink.Link) bool {
		link, err := n.netlink.LinkByIndex(member.Attrs().Index)
		if err != nil {
			return false
		}
		port, ok := link.Attrs().Slave.(*netlink.BondSlave)
		return ok && (port.AdActorOperPortState&lacpDistributing == 0 || port.AdPartnerOperPortState&lacpCollecting == 0)
	}
	_ = backoff.Retry(func() error {
		if slices.ContainsFunc(members, isNegotiating) {
			return errNegotiating
		}
		return nil
	}, backoff.WithMaxRetries(backoff.NewConstantBackOff(lacpPollInterval), uint64(lacpTimeout/lacpPollInterval)))
}
