package lease

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// ErrNotHeld means that a sandbox does not have an address, or no longer has it, so
// that its report about the address is ignored.
var ErrNotHeld = errors.New("the sandbox does not hold the address")

// SetAside takes addresses out of use because an external host uses them. They cool down for the given
// duration, or for the normal cool-down if that is longer, and this is recorded on disk. No pod's next ADD
// gets them ([Entry.InConflict]), and their own pod gets other addresses. They stay leased to this node
// meanwhile, so no other node assigns them and runs into the same conflict. The interface's address of the
// other IP family is released as by [Lessee.Release]: the pod's next ADD gets it again, and never gets one
// family only.
//
// SetAside reports whether it has set the addresses aside. If not, it has changed nothing: a sticky address
// stays with its identity in any case, and the host that answers may be another sandbox of the pod if that
// sandbox has asked for the address too. Only a sandbox that has all of the addresses may report them
// ([ErrNotHeld]). A repeated report has no further effect. SetAside never asks the cluster. [Lessee.Tidy]
// later pins the addresses to the external hosts ([KindForeign]).
func (l *Lessee) SetAside(ctx context.Context, s Sandbox, addrs []netip.Addr, duration time.Duration) (bool, error) {
	return l.SetAsideFor(ctx, s, addrs, nil, duration)
}

// SetAsideFor is like [Lessee.SetAside], and also records the MAC addresses of the external hosts, as far as
// they are known.
func (l *Lessee) SetAsideFor(
	ctx context.Context, s Sandbox, addrs []netip.Addr, hostMACs map[netip.Addr]string, duration time.Duration,
) (bool, error) {
	if len(addrs) == 0 || s.Container == "" || s.Container == UnknownSandbox {
		return false, ErrNotHeld
	}
	l.mu.Lock()
	id := l.identityAt(addrs[0])
	l.mu.Unlock()
	// The lock lets an ADD of the sandbox that is in progress finish first.
	done, err := l.lockIdentity(ctx, id)
	if err != nil {
		return false, err
	}
	defer done()
	aside, err := l.setAside(s, addrs, hostMACs, duration)
	if err != nil {
		return false, err
	}
	return aside, l.flush()
}

// EndConflict ends the cool-down of an address that was set aside, because the external host no longer uses
// it. It reports false if the address is not cooling down after a conflict.
func (l *Lessee) EndConflict(addr netip.Addr) (bool, error) {
	l.mu.Lock()
	e := l.entries[addr]
	ended := e.InConflict() && !l.busy[addr]
	if ended {
		l.dropEntry(addr)
		l.freedAt[addr] = l.now()
		l.notifyFreed()
	}
	l.mu.Unlock()
	return ended, l.flush()
}

// identityAt returns the identity in the journal entry of an address. The caller holds l.mu.
func (l *Lessee) identityAt(addr netip.Addr) Identity {
	e := l.entries[addr]
	return e.Identity()
}

// setAside checks and changes all entries at once, in memory.
func (l *Lessee) setAside(s Sandbox, addrs []netip.Addr, hostMACs map[netip.Addr]string, duration time.Duration) (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := l.entries[addrs[0]]
	again := 0
	for _, addr := range addrs {
		e, ok := l.entries[addr]
		hasSandbox := e.Container == s.Container || slices.Contains(e.Others, s.Container)
		switch {
		case !ok || e.Owner.Interface != s.Owner.Interface || e.Identity() != first.Identity():
			return false, ErrNotHeld
		case e.InConflict() && e.Container == s.Container:
			again++
		case e.State != Assigned || e.Owner != first.Owner || !hasSandbox:
			return false, ErrNotHeld
		case e.Sticky || e.Pinning || len(e.Others) > 0 || l.busy[addr]:
			return false, nil
		}
	}
	if again == len(addrs) {
		return true, nil
	}
	for addr, e := range l.entries {
		if e.Owner != first.Owner || e.State != Assigned {
			continue
		}
		e.Others, e.Netns = nil, nil
		if slices.Contains(addrs, addr) {
			e.Owner.PodUID, e.UsedBy = "", hostMACs[addr] // Without a pod UID, no later ADD finds the entry.
			l.startCoolDown(&e, max(duration, l.coolDown))
		} else {
			e.Container = ""
			l.startCoolDown(&e, l.coolDown)
		}
		l.setEntry(e)
	}
	return true, nil
}

// Foreign is an external host that uses an address of a pool.
type Foreign struct {
	// MAC is the host's MAC address.
	MAC string
	// Interface is the pod interface on which the conflict was detected.
	Interface string
	// Until is when the address's cool-down ends, in whole seconds.
	Until time.Time
}

// Foreign decodes the external host that the identity stands for. ok is false for any other identity.
//
// Deprecated: use [Identity.Holder].
func (i Identity) Foreign() (f Foreign, ok bool) {
	h := i.Holder()
	return Foreign{MAC: h.MAC, Interface: h.Interface, Until: h.Until}, !h.Until.IsZero()
}

// String describes the external host for an error message.
func (f Foreign) String() string {
	return fmt.Sprintf("an external host with MAC address %s (no pod gets it before %s)", f.MAC, f.Until.UTC().Format(time.RFC3339))
}

// syncExternalHostPins pins this node's addresses that are in conflict to the external hosts that use them,
// and removes the pins of conflicts that have ended.
func (l *Lessee) syncExternalHostPins(ctx context.Context) error {
	missing, outdated := l.diffExternalHostPins()
	errs := []error{l.removePins(ctx, outdated)}
	for _, p := range missing {
		errs = append(errs, l.updateBlock(ctx, BlockOf(p.Addr), func(b *Block) error {
			if b.LeasedTo(l.node.UID).Has(Offset(p.Addr)) {
				b.Hold(p.Addr, p.Identity)
			}
			return nil
		}))
	}
	return errors.Join(errs...)
}

// diffExternalHostPins compares the conflicts in the journal with the pins for external hosts. It returns the
// pins that are missing, and the pins whose conflict has ended or changed.
func (l *Lessee) diffExternalHostPins() (missing, outdated []Pin) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for addr, e := range l.entries {
		if _, pinned := l.cachedPin(addr); e.InConflict() && e.UsedBy != "" && !pinned && l.isLeased(addr) {
			missing = append(missing, Pin{Addr: addr, Identity: l.externalHostIdentity(&e)})
		}
	}
	slices.SortFunc(missing, func(x, y Pin) int { return x.Addr.Compare(y.Addr) })
	for _, p := range l.pinsOfKind(HolderExternalHost) {
		if e := l.entries[p.Addr]; !e.InConflict() || p.Identity != l.externalHostIdentity(&e) {
			outdated = append(outdated, p)
		}
	}
	return missing, outdated
}

func (l *Lessee) externalHostIdentity(e *Entry) Identity {
	return Holder{Kind: HolderExternalHost, MAC: e.UsedBy, Interface: e.Owner.Interface, Until: l.FreeAt(e)}.Identity()
}
