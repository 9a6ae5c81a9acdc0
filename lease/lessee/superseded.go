package lessee

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// A pod that is deleted by force leaves a sandbox behind, which has its addresses until the kubelet has ended it. The
// pod's successor gets them meanwhile. This file finds such sandboxes, so that the caller can take the addresses from
// them. A sandbox is superseded only if quorum reads show both that its pod is gone, and that the address has gone on.
// So a node without contact to the cluster takes no address from any sandbox.

// Use is the use of an address by one sandbox.
type Use struct {
	Container string `json:"container"`
	Interface string `json:"interface"`
	Pod       string `json:"pod"`
	PodUID    string `json:"podUID"`
}

// OldUse is a use of an address that has gone to another pod, according to the node's journal and cache.
type OldUse struct {
	Use
	Addr      netip.Addr
	Namespace string
	// Netns is the sandbox's element of [Entry.Netns].
	Netns string
	// Moved is set if the address has gone to another node, and not to a later pod of this one.
	Moved bool
}

// usesBeside returns the uses of an entry's address by sandboxes with a known network namespace, except for container.
func (e *Entry) usesBeside(container string) (uses []Use) {
	for _, c := range e.sandboxesExcept(container) {
		use := Use{Container: c, Interface: e.Owner.Interface, Pod: e.PodName(), PodUID: e.Owner.PodUID}
		if i := slices.IndexFunc(e.Earlier, func(u Use) bool { return u.Container == c }); i >= 0 {
			use = e.Earlier[i]
		}
		if e.Netns[c] != "" {
			uses = append(uses, use)
		}
	}
	return uses
}

// OldUses returns the uses that may be superseded, sorted by address. It makes no request.
func (l *Lessee) OldUses() (old []OldUse) {
	var moved []netip.Addr
	entries := l.Where(func(e *Entry) bool {
		if e.State == Assigned && l.hasLeaseMoved(e) {
			moved = append(moved, e.Addr)
			return true
		}
		return e.State == Assigned && len(e.Earlier) > 0
	})
	for _, e := range entries {
		for _, use := range e.usesBeside("") {
			if isOwn := use.PodUID == e.Owner.PodUID; !isOwn || slices.Contains(moved, e.Addr) {
				old = append(old, OldUse{Use: use, Addr: e.Addr, Namespace: e.Namespace, Netns: e.Netns[use.Container], Moved: isOwn})
			}
		}
	}
	return old
}

// IsSuperseded reports whether a sandbox has to lose its address. The source pod of a migration never has to, because
// it still exists.
func (l *Lessee) IsSuperseded(ctx context.Context, u OldUse) (bool, error) {
	at, err := l.cluster.PodAt(ctx, u.Namespace, u.Pod)
	if err != nil && !errors.Is(err, lease.ErrNotFound) {
		return false, fmt.Errorf("look %s/%s up: %w", u.Namespace, u.Pod, err)
	}
	if exists := at.UID == u.PodUID && !at.Finished; exists || !u.Moved {
		return !exists, nil
	}
	b, err := l.blocks.read(ctx, lease.BlockOf(u.Addr))
	lessee, leased := b.LesseeOf(u.Addr)
	return leased && lessee.UID != l.node.UID, err
}

// EndUse is like [Lessee.Release] for one address, after the caller has taken that from the sandbox.
func (l *Lessee) EndUse(u OldUse) []Entry {
	return l.releaseMatchingSandboxes(0, func(e *Entry, container string) bool { return e.Addr == u.Addr && container == u.Container })
}
