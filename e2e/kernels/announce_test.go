//go:build e2e

package kernels

import (
	"context"
	"runtime"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// The kernel acts on a new carrier in a worker thread, and a bridge drops the frames of a port until then. The load
// of this test competes with that thread, and the plugins of the second node outrank it.
func TestEveryKindOfNetworkAnnouncesAMovedPodUnderLoad(t *testing.T) {
	const tagged, moves = "master: [e1], vlanID: 120", 4
	for _, c := range []struct{ name, spec, config string }{
		{name: "macvlan", spec: spec("macvlan", tagged)},
		{name: "bridge", spec: spec("bridge", "name: br0, vlanID: 120")},
		{name: "macvlan-alone", spec: spec("macvlan", tagged, "enableCoordinator: false")},
		{name: "ipvlan-alone", spec: spec("ipvlan", tagged, "coordinator: {mode: disabled}")},
		{name: "vlan-alone", spec: spec("vlan", tagged, "enableCoordinator: false")},
		{name: "bridge-by-hand", config: `{"cniVersion":"1.0.0","name":"lan","plugins":[{"type":"bridge","bridge":"br0","vlan":120,"ipam":{"type":"spiderpool"}}]}`},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLab(t)
			nodes := []*node{l.node(nodeA, 11, ""), l.node(nodeB, 12, "")}
			if c.config == "" {
				c.config = l.render(c.spec)
			}
			for _, n := range nodes {
				if c.name == "bridge" || c.name == "bridge-by-hand" {
					n.addBridge()
				}
			}
			// The plugins inherit the priority of the thread that starts them.
			nodes[1].Do(t, func() error { return unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_RR, Priority: 1}, 0) })
			l.router.Set(t, "1", "ipv4/conf/v120/drop_gratuitous_arp", "ipv6/conf/v120/drop_unsolicited_na")
			db, addrs := newWorkload(c.config, l.pools(101, 101)), both(l.network, 101)
			db.skipsDAD = true // The load is costly to emulate.
			for move := range moves {
				l.remember(l.peer, addrs)
				l.remember(l.router, addrs)
				var p *pod
				underLoad(t, func() { p = nodes[move%2].start(db) })
				l.hasLearnt("the peer", l.peer, p)
				l.hasLearnt("a router that ignores announcements", l.router, p)
				p.stop()
			}
		})
	}
}

// underLoad keeps the processor busy while action runs.
func underLoad(t *testing.T, action func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer cancel()
	load.Go(func() {
		for ctx.Err() == nil {
			runtime.Gosched()
		}
	})
	action()
}
