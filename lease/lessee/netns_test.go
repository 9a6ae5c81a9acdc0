package lessee_test

import (
	"maps"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// seen is an ADD for a sandbox whose network namespace the caller sees, or does not.
func (n *node) seen(p pod, container, netns string, pools ...lessee.Pool) sandbox {
	n.w.Helper()
	r := p.request(container, pools...)
	r.Netns = netns
	entries, err := n.Acquire(n.w.Context(), r)
	if err != nil {
		n.w.Fatalf("ADD of %s: %v\n%s", p.name, err, n.w)
	}
	s := sandbox{pod: p, id: container}
	for _, e := range entries {
		s.addrs = append(s.addrs, e.Addr)
	}
	return s
}

// wantNetns fails unless the journal, read from the disk, has these network namespaces.
func (n *node) wantNetns(s sandbox, want map[string]string) {
	n.w.Helper()
	n.restart()
	if e, _ := n.entry(s.addrs[0]); !maps.Equal(e.Netns, want) {
		n.w.Errorf("the journal has the network namespaces %v, want %v", e.Netns, want)
	}
}

func TestJournalHasTheNetworkNamespaceOfEachSandbox(t *testing.T) {
	history(t, func(w *world) {
		n, v4 := w.node("a"), pool("v4", 0, "10.0.0.1-10.0.0.4")
		p := w.pod("web", n)
		first := n.seen(p, "one", "at-one", v4)
		n.seen(p, "one", "", v4) // repeated, and not seen any more
		second := n.seen(p, "two", "at-two", v4)
		n.wantNetns(second, map[string]string{"one": "at-one", "two": "at-two"})
		n.del(first)
		n.wantNetns(second, map[string]string{"two": "at-two"})
		w.pass(coolDown) // by then, the first sandbox is gone
		n.del(second)
		n.wantNetns(second, map[string]string{"two": "at-two"}) // while the address cools down
		third := n.seen(p, "three", "at-three", v4)
		n.wantNetns(third, map[string]string{"three": "at-three"})
		n.seen(p, "unseen", "", v4)
		n.ReleasePod(p.uid)
		n.wantNetns(third, nil) // nothing tells of one of the two that had it last
	})
}

func TestAddressOfAPodWhoseSandboxesAreGoneStaysForALaterOne(t *testing.T) {
	history(t, func(w *world) {
		n, v4 := w.node("a"), pool("v4", 0, "10.0.0.1-10.0.0.4")
		p := w.pod("web", n)
		s := n.seen(p, "one", "at-one", v4)
		n.seen(p, "two", "at-two", v4) // while the caller looks for the first one
		for _, test := range []struct {
			gone []string
			want lessee.State
		}{{[]string{"one"}, lessee.Assigned}, {[]string{"one", "two"}, lessee.Cooling}} {
			n.ReleaseGone(p.uid, test.gone)
			n.wantState(s.addrs[0], test.want)
		}
	})
}

// A pod that was deleted by force may run on beside the next one of its name. When that one
// has ended, the address is still in use.
func TestAddressOfAnIdentityStaysInUseByASandboxThatOutlivesItsPod(t *testing.T) {
	history(t, func(w *world) {
		n, v4 := w.node("a"), pool("v4", 0, "10.0.0.1-10.0.0.4")
		first := n.seen(w.member("web-0", n), "one", "at-one", v4)
		second := n.seen(w.member("web-0", n), "two", "at-two", v4)
		w.wantAddrs(second.addrs, first.addrs)
		n.del(second)
		n.wantState(first.addrs[0], lessee.Assigned)
		n.wantNetns(first, map[string]string{"one": "at-one"})
		n.del(first)
		n.wantState(first.addrs[0], lessee.Retained)
	})
}

func TestRestEndsEarlyOnlyForAnAddressThatAwaitsItsSandbox(t *testing.T) {
	const forNext = 30 * time.Second
	for claim, test := range map[string]struct {
		end  func(n *node, s sandbox) error
		want lessee.State
	}{
		"the sandbox was seen": {func(n *node, s sandbox) error { n.del(s); return nil }, ""},
		"it is kept for the pod's next sandbox": {func(n *node, s sandbox) error {
			n.Release(lessee.Sandbox{Owner: s.owner(), Container: s.id, Rest: forNext})
			return nil
		}, lessee.Cooling},
		"another machine uses it": {func(n *node, s sandbox) error {
			_, err := n.SetAside(t.Context(), lessee.Sandbox{Owner: s.owner(), Container: s.id}, usedByHost(s.addrs), forNext)
			return err
		}, lessee.Cooling},
	} {
		history(t, func(w *world) {
			n, v4 := w.node("a"), pool("v4", 0, "10.0.0.1-10.0.0.4")
			s := n.seen(w.pod("web", n), "one", "at-one", v4)
			before := n.Entries()
			if err := test.end(n, s); err != nil {
				t.Fatal(err)
			}
			n.EndRest(before) // they have changed since
			n.wantState(s.addrs[0], lessee.Cooling)
			n.EndRest(n.Entries())
			if e, _ := n.entry(s.addrs[0]); e.State != test.want {
				t.Errorf("%s: the address is %q, want %q", claim, e.State, test.want)
			}
		})
	}
}

// A DEL does not say that its sandbox is gone, also if the address stays with another sandbox.
func TestRestDoesNotEndEarlyBehindTheDELOfAnotherSandbox(t *testing.T) {
	for pause, want := range map[time.Duration]lessee.State{0: lessee.Cooling, coolDown: ""} {
		history(t, func(w *world) {
			n, v4 := w.node("a"), pool("v4", 0, "10.0.0.1-10.0.0.4")
			p := w.pod("web", n)
			first, second := n.seen(p, "one", "at-one", v4), n.seen(p, "two", "at-two", v4)
			n.del(second)
			w.pass(pause)
			n.del(first)
			n.EndRest(n.Entries())
			n.wantState(first.addrs[0], want)
		})
	}
}

// The pod's next sandbox gets the address before the earlier one is gone.
func TestRestDoesNotEndEarlyBehindTheDELOfAnEarlierSandbox(t *testing.T) {
	for pause, want := range map[time.Duration]lessee.State{0: lessee.Cooling, coolDown: ""} {
		history(t, func(w *world) {
			n, v4 := w.node("a"), pool("v4", 0, "10.0.0.1-10.0.0.4")
			p := w.pod("web", n)
			first := n.seen(p, "one", "at-one", v4)
			n.del(first)
			second := n.seen(p, "two", "at-two", v4)
			w.wantAddrs(second.addrs, first.addrs)
			w.pass(pause)
			n.del(second)
			n.EndRest(n.Entries())
			n.wantState(first.addrs[0], want)
		})
	}
}
