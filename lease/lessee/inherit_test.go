package lessee_test

import (
	"context"
	"errors"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func noPodUses(context.Context, lease.Pin) (bool, error) { return true, nil }

// orphan returns the sandbox that a pod had on a node that has been fenced since.
func (w *world) orphan(create func(*node) pod, p lessee.Pool) sandbox {
	w.Helper()
	gone := w.node("gone")
	s := gone.add(create(gone), p)
	w.cluster.DeletePod(namespace, s.name)
	w.change(s.addrs[0], func(b *lease.Block) error { b.Fence(gone.id.UID, nil); return nil })
	return s
}

func (w *world) orphanedMember(p lessee.Pool) sandbox {
	return w.orphan(func(n *node) pod { return w.member("web-0", n) }, p)
}

func TestInheritedAddressIsRetainedForItsIdentity(t *testing.T) {
	history(t, func(w *world) {
		p := pool("part", 0, "10.0.0.1-10.0.0.1")
		web, heir := w.orphanedMember(p), w.node("heir")
		if some, err := heir.Inherit(w.Context(), p, noPodUses); !some || err != nil {
			t.Fatalf("Inherit: %t, %v", some, err)
		}
		heir.restart()
		w.wantLeasedTo(web.addrs[0], "heir")
		w.wantPinnedTo(web.addrs[0], web.identity())
		heir.wantState(web.addrs[0], lessee.Retained)
		if s, err := heir.tryAdd(w.Context(), w.pod("other", heir), p); err == nil {
			t.Errorf("another pod gets %v", s.addrs)
		}
		w.wantAddrs(heir.add(w.member("web-0", heir), p).addrs, web.addrs)
	})
}

func TestInheritedAddressCanBeEvicted(t *testing.T) {
	history(t, func(w *world) {
		p := pool("part", 0, "10.0.0.1-10.0.0.1")
		web, heir := w.orphanedMember(p), w.node("heir")
		if some, err := heir.Inherit(w.Context(), p, noPodUses); !some || err != nil {
			t.Fatalf("Inherit: %t, %v", some, err)
		}
		if e, _ := heir.entry(web.addrs[0]); !heir.Evict(e) {
			t.Fatalf("%+v is not evicted", e)
		}
		heir.tidy()
		w.pass(2 * coolDown)
		heir.tidy()
		w.wantAddrs(heir.add(w.pod("other", heir), p).addrs, web.addrs)
	})
}

func TestOnlyAnUnusedAddressOfAStatefulSetWithoutLesseeIsInherited(t *testing.T) {
	p, unread := pool("part", 0, "10.0.0.1-10.0.0.1"), errors.New("no answer")
	for name, test := range map[string]struct {
		before func(*world)
		unused bool
		err    error
	}{
		"a pod uses it":             {before: func(w *world) { w.orphanedMember(p) }},
		"its use is not known":      {before: func(w *world) { w.orphanedMember(p) }, unused: true, err: unread},
		"it is outside of the pool": {before: func(w *world) { w.orphanedMember(pool("other", 0, "10.0.0.2-10.0.0.2")) }, unused: true},
		"a machine owns it":         {before: func(w *world) { w.orphan(func(n *node) pod { return w.launch("vm", "launcher", n) }, p) }, unused: true},
		"a node leases it":          {before: func(w *world) { a := w.node("a"); a.del(a.add(w.member("web-0", a), p)) }, unused: true},
	} {
		history(t, func(w *world) {
			test.before(w)
			heir := w.node("heir")
			some, err := heir.Inherit(w.Context(), p, func(context.Context, lease.Pin) (bool, error) { return test.unused, test.err })
			if some || !errors.Is(err, test.err) || len(heir.leases().Blocks)+len(heir.Entries()) > 0 {
				w.Errorf("%s: %t, %v\n%s", name, some, err, w)
			}
		})
	}
}

func TestInheritanceLosesToAPodThatTakesTheAddressOver(t *testing.T) {
	history(t, func(w *world) {
		p := pool("part", 0, "10.0.0.1-10.0.0.1")
		web, heir, b := w.orphanedMember(p), w.node("heir"), w.node("b")
		_, err := heir.Inherit(w.Context(), p, func(context.Context, lease.Pin) (bool, error) {
			w.wantAddrs(b.add(w.member("web-0", b), p).addrs, web.addrs)
			return true, nil
		})
		w.wantErr(err, lease.ErrConflict)
		w.wantLeasedTo(web.addrs[0], "b")
	})
}
