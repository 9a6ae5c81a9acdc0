package lessee

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

// ErrNotHeld means that a sandbox does not have an address, or no longer has it, so
// that its report about the address is ignored.
var ErrNotHeld = errors.New("the sandbox does not hold the address")

// Origin says how a pod that has not started yet came by its address. It is empty once the pod has run, and for an
// address that was kept for the pod.
type Origin string

const (
	// OriginPicked means that the address is any free one of its pool.
	OriginPicked Origin = "picked"
	// OriginNamed means that the pod has asked for this address ([Plan.Chosen]).
	OriginNamed Origin = "named"
)

// originOf returns the origin of an address that the request assigns. candidate is the entry that it has found or made.
func (r *Round) originOf(candidate *Entry) (origin Origin) {
	if candidate.Owner == r.Owner {
		origin = candidate.Origin
	}
	if isKept := r.Sticky && origin == ""; !isKept && slices.Contains(r.Chosen, candidate.Addr) {
		return OriginNamed
	}
	return origin
}

// Replaceable reports whether the pod of an assigned address may get another one if an external host uses it. That is
// not so for a static address, nor for one that an identity has run with. And if another sandbox has the address too,
// the supposed external host may be that sandbox.
func (e *Entry) Replaceable() bool {
	if e.Pinning || len(e.Others) > 0 {
		return false
	}
	return e.Origin == OriginPicked || !e.Sticky && e.Origin != OriginNamed
}

// SetAside quarantines addresses because external hosts use them, and records that on disk. usedBy has the MAC address
// of each host. The quarantine lasts for the given duration, or for the normal cool-down if that is longer. No ADD gets
// the addresses meanwhile ([Entry.InConflict]), so their pod gets others. They stay leased to this node, so that no
// other node runs into the same conflict. The pod's next ADD gets the interface's address of the other IP family again.
//
// SetAside reports false and changes nothing unless all of the addresses are [Entry.Replaceable].
//
// Only a sandbox that has all of the addresses may report them ([ErrNotHeld]). SetAside never asks the cluster. An
// identity's pin is withdrawn by its next ADD or by [Lessee.Tidy], which also pins the addresses to the external hosts
// ([lease.KindForeign]).
func (l *Lessee) SetAside(ctx context.Context, s Sandbox, usedBy map[netip.Addr]string, duration time.Duration) (bool, error) {
	addrs := slices.SortedFunc(maps.Keys(usedBy), netip.Addr.Compare)
	if len(addrs) == 0 || !isContainerID(s.Container) {
		return false, ErrNotHeld
	}
	e := l.journal.get(addrs[0])
	// The lock lets an ADD of the sandbox that is in progress finish first.
	done, err := l.identities.lock(ctx, e.Identity())
	if err != nil {
		return false, err
	}
	defer done()
	aside, err := l.quarantineConflictingAddrs(s, addrs, usedBy, duration)
	if err != nil {
		return false, err
	}
	return aside, l.journal.flush()
}

// RetryConflict ends the oldest quarantine among the wanted addresses, so that a pod that can get no other address
// probes that one again. It reports false if none of them is in quarantine on this node.
func (l *Lessee) RetryConflict(ctx context.Context, isWanted func(netip.Addr) bool) bool {
	quarantined := l.Where(func(e *Entry) bool { return e.InConflict() && isWanted(e.Addr) })
	if len(quarantined) == 0 {
		return false
	}
	oldest := slices.MinFunc(quarantined, func(x, y Entry) int { return x.Began.Compare(y.Began) })
	ended, err := l.EndConflict(oldest.Addr)
	return ended && err == nil && l.syncExternalHostPins(ctx) == nil // After a failure, Tidy removes the pin.
}

// EndConflict ends the quarantine of an address ([Lessee.SetAside]), because the external host no longer uses
// it. It reports false if the address is not in such a quarantine.
func (l *Lessee) EndConflict(addr netip.Addr) (bool, error) {
	l.mu.Lock()
	e := l.journal.entries[addr]
	ended := e.InConflict() && !l.stock.isReserved(addr)
	if ended {
		l.stock.restock(addr, l.now())
	}
	l.mu.Unlock()
	return ended, l.journal.flush()
}

// quarantineConflictingAddrs does the work of [Lessee.SetAside] in memory: it checks and changes all journal
// entries under one lock.
func (l *Lessee) quarantineConflictingAddrs(s Sandbox, addrs []netip.Addr, usedBy map[netip.Addr]string, duration time.Duration) (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := l.journal.entries[addrs[0]]
	again := 0
	for _, addr := range addrs {
		e, ok := l.journal.entries[addr]
		switch {
		case !ok || e.Owner.Interface != s.Owner.Interface || e.Identity() != first.Identity():
			return false, ErrNotHeld
		case e.InConflict() && e.Container == s.Container:
			again++
		case e.State != Assigned || e.Owner != first.Owner || !e.hasSandbox(s.Container):
			return false, ErrNotHeld
		case !e.Replaceable() || l.stock.isReserved(addr):
			return false, nil
		}
	}
	if again == len(addrs) {
		return true, nil
	}
	for addr, e := range l.journal.entries {
		mac, isUsed := usedBy[addr]
		if e.Owner != first.Owner || e.State != Assigned || e.Sticky && !isUsed {
			continue
		}
		e.Others, e.Netns = nil, nil
		switch {
		case e.Sticky:
			e.Container, e.Evicted, e.UsedBy, e.Until = "", true, mac, l.now().Add(duration)
			e = l.markForUnpinning(e)
		case isUsed:
			e.Owner.PodUID, e.UsedBy = "", mac // Without a pod UID, no later ADD finds the entry.
			l.startCoolDown(&e, max(duration, l.coolDown))
			e.Enter(PhaseInConflict)
		default:
			e.Container = ""
			l.startCoolDown(&e, l.coolDown)
		}
		l.journal.set(e)
	}
	return true, nil
}

// noSandbox fills [Entry].Container of a quarantined address that was pinned, for [Entry.NamePhase].
const noSandbox = "-"

// entryAfterUnpinning returns the entry of an address whose pin is gone: it cools down, or begins the quarantine that
// [Lessee.SetAside] has ordered.
func (l *Lessee) entryAfterUnpinning(pinned *Entry) Entry {
	e := Entry{Addr: pinned.Addr, Netns: pinned.Netns}
	if pinned.UsedBy == "" {
		l.startCoolDown(&e, l.coolDown)
		return e
	}
	e.Container, e.Owner.Interface, e.UsedBy = noSandbox, pinned.Owner.Interface, pinned.UsedBy
	l.startCoolDown(&e, max(l.coolDown, pinned.Until.Sub(l.now())))
	e.Enter(PhaseInConflict)
	return e
}

// syncExternalHostPins pins each of this node's addresses that an external host uses to that host. It also
// removes the pins of conflicts that have ended or changed.
func (l *Lessee) syncExternalHostPins(ctx context.Context) error {
	var missing, outdated []lease.Pin
	l.mu.Lock()
	for addr, e := range l.journal.entries {
		if _, pinned := l.cache.pinAt(addr); e.InConflict() && e.UsedBy != "" && !pinned && l.cache.isLeased(addr) {
			missing = append(missing, lease.Pin{Addr: addr, Identity: l.externalHostIdentity(&e)})
		}
	}
	for _, p := range l.cache.pinsOfKind(lease.HolderExternalHost) {
		if e := l.journal.entries[p.Addr]; !e.InConflict() || p.Identity != l.externalHostIdentity(&e) {
			outdated = append(outdated, p)
		}
	}
	l.mu.Unlock()
	slices.SortFunc(missing, func(x, y lease.Pin) int { return x.Addr.Compare(y.Addr) })
	errs := []error{l.removePins(ctx, outdated)}
	for _, p := range missing {
		errs = append(errs, l.blocks.update(ctx, lease.BlockOf(p.Addr), func(b *lease.Block) error {
			if b.IsLeasedTo(l.node.UID, p.Addr) {
				b.Hold(p.Addr, p.Identity)
			}
			return nil
		}))
	}
	return errors.Join(errs...)
}

func (l *Lessee) externalHostIdentity(e *Entry) lease.Identity {
	return lease.Holder{Kind: lease.HolderExternalHost, MAC: e.UsedBy, Interface: e.Owner.Interface, Until: l.FreeAt(e)}.Identity()
}
