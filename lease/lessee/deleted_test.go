package lessee_test

import (
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

// The ADD reads the block before the watch reports its deletion.
func TestBlockIsLeasedAgainIfAnAddSeesItsDeletionFirst(t *testing.T) {
	history(t, func(w *world) {
		a, b := w.node("a"), w.node("b")
		p := pool("p", 0, "10.0.0.1-10.0.0.2")
		ended, runs := a.add(w.pod("ended", a), p), a.add(w.pod("runs", a), p)
		a.del(ended)
		w.pass(coolDown)
		a.tidy()
		if err := a.Yield(w.Context(), ended.addrs); err != nil {
			t.Fatal(err)
		}
		if err := w.cluster.DeleteBlock(w.Context(), w.block(runs.addrs[0])); err != nil {
			t.Fatal(err)
		}
		a.add(w.pod("starts", a), p)
		if err := a.Missing(w.Context(), lease.BlockOf(runs.addrs[0])); err != nil {
			t.Fatal(err)
		}
		w.pass(time.Hour)
		a.tidy()
		w.wantLessee(runs.addrs[0], a)
		if s, err := b.tryAdd(w.Context(), w.pod("other", b), p); err == nil {
			t.Errorf("a pod on node b gets %s, and a pod on node a has %s", s.addrs[0], runs.addrs[0])
		}
	})
}
