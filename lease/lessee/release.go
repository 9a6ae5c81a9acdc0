package lessee

import (
	"slices"
	"time"
)

// Sandbox identifies one interface in one sandbox of a pod.
type Sandbox struct {
	Owner     Owner
	Container string
	// Rest is an extended cool-down: [Lessee.Release] keeps the addresses this long for the next sandbox of
	// the pod, if that is longer than the normal cool-down. Pinned addresses are kept regardless of Rest. Set it
	// only for a pod that has not started yet ([Origin]).
	Rest time.Duration
}

// Release releases the addresses of a sandbox, and writes the journal to disk. Pinned addresses are retained
// for the next pod, and other addresses cool down. Release never asks the cluster, and cannot fail: a write that
// fails is postponed. An address that another sandbox has by now stays assigned, even if that sandbox
// belongs to the same pod.
//
// If several sandboxes of a pod have asked for an address, it stays assigned until each of them has released
// it: an ADD may come late, so the lessee does not know which of them is alive. For the same reason an
// address with an [UnknownSandbox], or without a sandbox yet, stays until its pod is gone
// ([Lessee.ReleasePod]).
func (l *Lessee) Release(s Sandbox) []Entry {
	return l.releaseMatchingSandboxes(s.Rest, func(e *Entry, container string) bool {
		return e.Owner.Interface == s.Owner.Interface && isContainerID(container) && container == s.Container
	})
}

// ReleaseInvalid releases the addresses of all sandboxes in the network for which valid returns false. It
// implements the GC operation of the CNI spec.
func (l *Lessee) ReleaseInvalid(network string, valid func(container, ifname string) bool) []Entry {
	return l.releaseMatchingSandboxes(0, func(e *Entry, container string) bool {
		return e.Network == network && isContainerID(container) && !valid(container, e.Owner.Interface)
	})
}

// ReleaseGone is like [Lessee.ReleasePod], but only for the given sandboxes of the pod, which the caller has
// seen to be gone. An address that another sandbox has by now stays assigned.
func (l *Lessee) ReleaseGone(uid string, sandboxes []string) []Entry {
	return l.releaseMatchingSandboxes(0, func(e *Entry, container string) bool {
		return e.Owner.PodUID == uid && slices.Contains(sandboxes, container)
	})
}

// ReleasePod releases all addresses of a pod that no longer exists. The caller has verified this by a quorum
// read: the name belongs to no pod, or to a pod with another UID.
func (l *Lessee) ReleasePod(uid string) []Entry {
	return l.releaseMatchingSandboxes(0, func(e *Entry, _ string) bool { return e.Owner.PodUID == uid })
}

// releaseMatchingSandboxes removes the matching sandboxes from all entries, and releases the addresses that
// have no sandbox left. It returns the previous entries of these addresses, sorted by address.
func (l *Lessee) releaseMatchingSandboxes(minCoolDown time.Duration, match func(e *Entry, container string) bool) []Entry {
	l.mu.Lock()
	var released []Entry
	for _, e := range l.journal.entries {
		isHeld := e.State == Assigned || e.State == Placing
		if !isHeld || e.GivenUp() {
			continue
		}
		sandboxes := append([]string{e.Container}, e.Others...)
		left := slices.DeleteFunc(slices.Clone(sandboxes), func(c string) bool { return match(&e, c) })
		if len(left) == len(sandboxes) {
			continue
		}
		e.Earlier = slices.DeleteFunc(slices.Clone(e.Earlier), func(u Use) bool { return !slices.Contains(left, u.Container) })
		if len(left) > 0 {
			e.Container, e.Others, e.Netns, e.Ended = left[0], left[1:], e.netnsOf(left), l.now()
			e.Enter(phaseWithSandbox(e.Container))
			l.journal.set(e)
			continue
		}
		// A later sandbox of the pod may be about to get the address. The address is then reserved, so no other pod gets it.
		released = append(released, e)
		if len(e.Netns) < len(sandboxes) || l.now().Sub(e.Ended) < l.coolDown {
			// The cool-down must not end early: the network namespace is unknown for one of these sandboxes,
			// or for a sandbox whose DEL came just before.
			e.Netns = nil
		}
		e.Since, e.Ended, e.Container, e.Others = l.now(), time.Time{}, "", nil
		if isStillStarting := minCoolDown > 0; !isStillStarting {
			e.Origin = ""
		}
		switch {
		case e.Ahead:
			l.markForUnpinning(e)
			continue
		case e.State == Placing:
			e.Enter(PhaseGivenUp) // The address's pin may exist. Tidy finds that out.
		case e.Pinning:
			e.Sticky, e.Pinning = true, false // The pin may exist in this case too.
			if e.Enter(PhaseAdoptionInterrupted); e.Together == 0 {
				e.Enter(PhaseGivenUp) // No ADD is known to have returned the address, so none can repeat that answer.
			}
		case e.Sticky:
			e.Enter(PhaseRetained)
		default:
			l.startCoolDown(&e, max(minCoolDown, l.coolDown))
			e.Unsearched = l.searches && slices.Contains(sandboxes, UnknownSandbox)
		}
		l.journal.set(e)
	}
	l.mu.Unlock()
	slices.SortFunc(released, compareByAddr)
	l.journal.flushOrPostpone()
	return released
}
