package sim

import (
	"context"
	"fmt"

	"github.com/holdfast-ipam/holdfast/cni"
)

// releaseByHand is an operator who asks an agent to release an address, whichever it is. The checks
// of the simulation find a pod or a sandbox that loses its address by that.
func (h *sim) releaseByHand(n *simNode) {
	draw := h.random.IntN(1 << 16)
	if n.agent == nil || !n.agent.started {
		return
	}
	h.alone(n, "release by hand", func(ctx context.Context, a *simAgent) error {
		entries := a.Lessee.Entries()
		if len(entries) == 0 {
			return nil
		}
		addr := entries[draw%len(entries)].Addr
		result, err := a.Release(ctx, &cni.ReleaseRequest{Address: addr, DryRun: draw%4 == 0})
		if err != nil {
			return fmt.Errorf("%s: %w", addr, err)
		}
		if result.Released {
			h.count("released by hand")
		}
		return nil
	}, nil)
}
