package fence

import (
	"log/slog"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestNodeThatCameAndWentIsSeenBack(t *testing.T) {
	w := newWard(t)
	kinds := new(crds.Clients)
	f := &reconciler{
		blocks: reconcile.NewBlockCache(kinds.IPBlocks(), 0),
		// Never started, so it lists nothing.
		nodes:  reconcile.NewCache(kinds.IPBlocks(), &corev1.Node{}, nil),
		fencer: Fencer{HoldDown: holdDown, Now: w.Now},
		queue:  reconcile.NewQueue[lease.Node](t.Context(), "test"),
		log:    slog.New(slog.NewTextHandler(t.Output(), nil)),
	}
	defer f.queue.ShutDown()
	gone, back := nodeOf("a", outOfService), nodeOf("a")
	gone.Name, back.Name = "a", "a"
	// The events come after both changes have reached the cache.
	if err := f.nodes.GetStore().Add(gone); err != nil {
		t.Fatal(err)
	}
	f.onNodeChange(nil, gone)
	w.now = w.now.Add(holdDown)
	f.onNodeChange(gone, back)
	f.onNodeChange(back, gone)
	if done, err := f.fencer.Fence(t.Context(), w.lessee, nil); done.Rest != holdDown || err != nil {
		t.Errorf("%s of the hold-down are left, %v, want all of it", done.Rest, err)
	}
}
