//go:build linux

package ifacer

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/vishvananda/netlink"
)

// driversBondName is the name of the bond that the bonding driver creates when it is loaded, unless it has the option
// max_bonds=0.
const driversBondName = "bond0"

// findExisting returns the bond if it exists with exactly these members. It returns nil if the bond has to be
// created or completed. An interrupted ADD leaves a bond to complete: that bond is down and lacks some
// members. A bond that is up is in use, perhaps created by an administrator, and is never changed.
func (b *bondConfig) findExisting(nodeLinks links, members []netlink.Link) (netlink.Link, error) {
	link := nodeLinks.byName(b.Name)
	for _, member := range members {
		attrs := member.Attrs()
		inThisBond := link != nil && attrs.MasterIndex == link.Attrs().Index
		if attrs.MasterIndex == 0 || inThisBond {
			continue
		}
		master := nodeLinks.nameOfIndex(attrs.MasterIndex)
		return nil, configError(fmt.Sprintf("%s belongs to %s on this node, and the network wants it in the bond %s", attrs.Name, master, b.Name),
			fmt.Sprintf("make %s the network's only master, or remove %s from it with `ip link set %s nomaster`", master, attrs.Name, attrs.Name))
	}
	if link == nil {
		return nil, nil
	}
	existing, ok := link.(*netlink.Bond)
	if !ok {
		return nil, configError(fmt.Sprintf("%s exists on this node and is not a bond, but of type %s", b.Name, link.Type()),
			"choose another bond.name, or make "+b.Name+" the network's only master")
	}
	if existing.Mode != b.desired.Mode {
		return nil, configError(fmt.Sprintf("the bond %s of this node has mode %d (%s), and the network wants mode %d (%s)", b.Name, int(existing.Mode), existing.Mode, b.Mode, b.desired.Mode),
			b.mismatchAdvice())
	}
	complete, err := b.checkHasAllMembers(nodeLinks, existing, members)
	if err != nil {
		return nil, err
	}
	if err := b.checkOptionsMatch(nodeLinks, existing, complete); err != nil || !complete {
		return nil, err
	}
	return existing, nil
}

func (b *bondConfig) mismatchAdvice() string {
	return fmt.Sprintf("give all networks the same settings for %s, choose another name for it, or, if no pod uses it, remove it with `ip link delete %s`", b.Name, b.Name)
}

// checkHasAllMembers reports whether the bond has all members. It returns an error if the bond has additional
// members, or is up although it lacks some.
func (b *bondConfig) checkHasAllMembers(nodeLinks links, existing *netlink.Bond, members []netlink.Link) (complete bool, err error) {
	var want, have []string
	for _, member := range members {
		want = append(want, member.Attrs().Name)
	}
	for _, link := range nodeLinks {
		if link.Attrs().MasterIndex == existing.Index {
			have = append(have, link.Attrs().Name)
		}
	}
	slices.Sort(want)
	slices.Sort(have)
	if slices.Equal(want, have) {
		return true, nil
	}
	foreign := slices.ContainsFunc(have, func(name string) bool { return !slices.Contains(want, name) })
	if !foreign && !isUp(existing) {
		return false, nil
	}
	return false, configError(
		fmt.Sprintf("the bond %s of this node has the interfaces [%s], and the network wants [%s]", b.Name, strings.Join(have, " "), strings.Join(want, " ")),
		b.mismatchAdvice()+"; to add an interface, run `ip link set NAME down` and `ip link set NAME master "+b.Name+"`")
}

// checkOptionsMatch returns an error if the existing bond differs in an option that the network configuration
// sets. The option "primary" is compared only if the bond has all its members, because the kernel reports the
// primary interface only once it is a member.
func (b *bondConfig) checkOptionsMatch(nodeLinks links, existing *netlink.Bond, complete bool) error {
	options := supportedBondOptions()
	for _, key := range b.optionKeys {
		var want, have string
		switch {
		case key != primaryOptionKey:
			want, have = options[key].get(b.desired), options[key].get(existing)
		case complete:
			want, have = b.primary, "none"
			if link := nodeLinks.byName(b.primary); link != nil {
				want = link.Attrs().Name // The option may use an alternative name (altname).
			}
			if existing.Primary > 0 {
				have = nodeLinks.nameOfIndex(existing.Primary)
			}
		}
		if want != have {
			return configError(fmt.Sprintf("the bond %s of this node has %s=%s, and the network wants %s=%s", b.Name, key, have, key, want), b.mismatchAdvice())
		}
	}
	return nil
}

// isDriversBond reports whether a link is as the bonding driver creates it by itself, apart from what is on top of it.
func (l links) isDriversBond(link netlink.Link) bool {
	bond, ok := link.(*netlink.Bond)
	if !ok || bond.Name != driversBondName || isUp(bond) || bond.MasterIndex != 0 {
		return false
	}
	hasMembers := slices.ContainsFunc(l, func(member netlink.Link) bool { return member.Attrs().MasterIndex == bond.Index })
	return !hasMembers && bond.Mode == netlink.BOND_MODE_BALANCE_RR && bond.Miimon == 0 && bond.ArpInterval == 0
}

// ensureBond returns the bond, which it creates or completes if necessary. The bond may be down.
func (n *nodeNetns) ensureBond(b *bondConfig, members links, needsLinkLocal bool) (netlink.Link, error) {
	find := func(nodeLinks links) (netlink.Link, error) {
		current := make([]netlink.Link, len(members))
		for i, member := range members {
			current[i] = nodeLinks.byIndex(member.Attrs().Index)
			if current[i] == nil {
				return nil, syscallError("create the bond "+b.Name, fmt.Errorf("%s has just disappeared", member.Attrs().Name))
			}
		}
		return b.findExisting(nodeLinks, current)
	}
	return n.findOrCreateLink(find, func() error { return n.assembleBond(b, members, needsLinkLocal) })
}

// assembleBond creates the bond if it is missing, and adds missing members.
func (n *nodeNetns) assembleBond(b *bondConfig, members links, needsLinkLocal bool) error {
	nodeLinks, err := n.listLinks()
	if err != nil {
		return err
	}
	link := nodeLinks.byName(b.Name)
	if link == nil {
		if err := n.loadBondingDriver(nodeLinks); err != nil {
			return err
		}
		if link, err = n.addBond(b, members, needsLinkLocal); err != nil {
			return err
		}
	}
	for _, member := range members {
		if err := n.enslave(link, member); err != nil {
			return err
		}
	}
	return nil
}

// addBond creates the bond, down and without members. It gets the smallest MTU of its members, because the
// kernel applies the bond's MTU to all of them.
func (n *nodeNetns) addBond(b *bondConfig, members links, needsLinkLocal bool) (netlink.Link, error) {
	wants := *b.desired
	wants.Name, wants.MTU, wants.Miimon = b.Name, members.smallestMTU(), b.miimonOfNewBond()
	if primary := members.byName(b.primary); primary != nil {
		wants.Primary = primary.Attrs().Index
	}
	if err := n.addLink(&wants, needsLinkLocal); err != nil {
		return nil, syscallError(fmt.Sprintf("create the bond %s with mode %d (%s) and options %q", b.Name, b.Mode, b.desired.Mode, b.Options), err)
	}
	return &wants, nil
}

// loadBondingDriver makes the kernel load the driver, and removes the bond that the driver then creates by itself.
func (n *nodeNetns) loadBondingDriver(before links) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name = invalidName
	_ = n.netlink.LinkAdd(netlink.NewLinkBond(attrs)) // The kernel refuses the name after it has loaded the driver.
	after, err := n.listLinks()
	if err != nil {
		return err
	}
	if bond := after.byName(driversBondName); before.byName(driversBondName) == nil && after.isDriversBond(bond) {
		if err := n.netlink.LinkDel(bond); err != nil {
			return syscallError("remove the empty "+driversBondName, err)
		}
	}
	return nil
}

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
