package fence

import (
	"log/slog"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestNodeThatCameAndWentIsSeenBack(t *testing.T) {
	w := newWard(t)
	f := &reconciler{
		Caches: emptyCaches(t), Log: slog.New(slog.NewTextHandler(t.Output(), nil)),
		fencer: Fencer{HoldDown: holdDown, Now: w.Now},
		queue:  reconcile.NewQueue[lease.Node](t.Context(), "test"),
	}
	defer f.queue.ShutDown()
	gone, back := nodeOf("a", outOfService), nodeOf("a")
	gone.Name, back.Name = "a", "a"
	// The events come after both changes have reached the cache.
	if err := f.Nodes.GetStore().Add(gone); err != nil {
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

// emptyCaches returns caches that are never started, and so list nothing.
func emptyCaches(t *testing.T) *reconcile.Caches {
	t.Helper()
	client, err := cluster.New(&rest.Config{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return reconcile.NewCaches(t.Context(), client, 0)
}
