package selection

import (
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Wants says what an interface asks for, apart from its pools.
type Wants struct {
	// Chosen are its static addresses, and those that a feature offers. With OnlyChosen they override kept ones.
	Chosen     []netip.Addr
	OnlyChosen bool
	// Requested are the kept addresses that have the standing [Requested].
	Requested []netip.Addr
	// IsEarly is set before the pod's ADD, when the interface's network is not certain.
	IsEarly bool
}

// Rank judges each record of what is kept for the pod's identity, and returns them in the order in which the interface
// tries them. A refused one stays in its place, with the reason.
func (h *Heir) Rank(held *lease.Holdings, w Wants) []lease.Candidate {
	judged := make([]lease.Candidate, len(held.Kept))
	for i, k := range held.Kept {
		judged[i] = h.judgeRecord(k, &w)
	}
	return held.Rank(judged)
}

// judgeRecord decides whether the interface may get the address of a record.
func (h *Heir) judgeRecord(k lease.Kept, w *Wants) lease.Candidate {
	var requested Standing
	if slices.Contains(w.Requested, k.Addr) {
		requested = Requested
	}
	staying, moved := DecodeKept(k, Kept|requested), DecodeKept(k, Moved|requested)
	c := lease.Candidate{Kept: k}
	c.Match, c.Loss = h.rate(staying, w)
	if k.Source == lease.FromEndpoint {
		c.Blocks = h.Judge(moved).Blocks
	}
	isOtherChosen := func(addr netip.Addr) bool { return addr.Is4() == k.Addr.Is4() && addr != k.Addr }
	hasMoved := k.Whence == lease.Elsewhere || k.Whence == lease.ProbablyHere && c.Blocks != nil
	switch {
	case w.OnlyChosen && slices.ContainsFunc(w.Chosen, isOtherChosen):
		c.Refusal = lease.Overridden
	case c.Match == lease.NoMatch:
		c.Refusal = lease.Unsuited
	case k.InUseOn != "":
		c.Refusal = lease.OnOtherInterface
	case hasMoved:
		pool := h.PoolOf(moved)
		if refusal := MayHave(h.in, Moved, pool, k.Addr); refusal != "" {
			c.Refusal, c.Loss = lease.LostByMove, "pool "+pool.Name+" "+refusal
		}
	}
	return c
}

// rate returns how well an address matches the interface, and why the interface loses it.
func (h *Heir) rate(k KeptAddress, w *Wants) (_ lease.Match, loss string) {
	if slices.Contains(w.Chosen, k.Addr) {
		return lease.SamePlace, ""
	}
	switch v := h.Judge(k); {
	case !w.IsEarly:
		return v.Match, v.Loss
	case k.Interface == h.in.Interface && v.Match != lease.NoMatch:
		return lease.SamePlace, ""
	}
	return lease.NoMatch, ""
}
