package main

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/cni/coordinator"
	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

// withdraw takes an address from an interface of the pod, as the container of the node's network does.
func (p *pod) withdraw(t *testing.T, ifname string, addr netip.Addr) (err error) {
	t.Helper()
	p.node.Do(t, func() error { err = coordinator.Withdraw(p.Path, ifname, addr); return nil })
	return err
}

func TestWithdrawnAddressLeadsToTheNextHolderFromEverywhere(t *testing.T) {
	t.Parallel()
	eachFamily(t, func(t *testing.T, networks nets) {
		lan := nettest.NewSwitch(t)
		lan.Host(t, networks.at(1)...)
		from, to := newMachine(t, lan, "", networks.at(11)...), newMachine(t, lan, "", networks.at(12)...)
		old, other, next := from.pod(t, "a1"), from.pod(t, "b2"), to.pod(t, "c3")
		for p, n := range map[*pod]byte{old: 101, other: 102} {
			p.underlay(t, networks, n)
			p.add(t, "eth0", "")
		}
		keeper := from.upkeep(t, old, other)
		for _, a := range networks.at(101) {
			for range 2 {
				if err := old.withdraw(t, "eth0", a.Addr()); err != nil {
					t.Fatal(err)
				}
			}
		}
		next.underlay(t, networks, 101)
		next.add(t, "eth0", "")

		// The container looks into all pods when a neighbour entry is lost.
		without := state(t, from.Namespace)
		for range 2 {
			from.Run(t, "ip", "neigh", "flush", "nud", "permanent")
			mustBecome(t, from.Namespace, without)
		}
		<-keeper.reports
		if report := <-keeper.reports; len(report.Problems) > 0 {
			t.Errorf("the container reports %q", report.Problems)
		}
		for _, a := range networks.at(101) {
			server := netip.AddrPortFrom(a.Addr(), 80)
			next.Serve(t, server)
			reaches(t, "the old node", from.Namespace, netip.Addr{}, server, netip.Addr{})
			reaches(t, "another pod of the old node", other.Namespace, netip.Addr{}, server, netip.Addr{})
		}
		mustSucceed(t, old.run(t, "DEL", "eth0", ""))
	})
}

func TestWithdrawalLeavesThePodsOtherInterfacesAndTheSuccessorsRoute(t *testing.T) {
	t.Parallel()
	lan, networks := nettest.NewSwitch(t), nets{lan4}
	lan.Host(t, networks.at(1)...)
	node := newMachine(t, lan, "", networks.at(11)...)
	old, next := node.pod(t, "a1"), node.pod(t, "b2")
	old.underlay(t, networks, 102)
	old.add(t, "eth0", "")
	old.attach(t, "net1", "eth0", nic{addrs: networks.at(101)})
	old.add(t, "net1", "")
	next.underlay(t, networks, 101)
	next.add(t, "eth0", "")
	if err := old.withdraw(t, "net1", at(lan4, 101).Addr()); err != nil {
		t.Fatal(err)
	}
	for p, n := range map[*pod]byte{old: 102, next: 101} {
		server := netip.AddrPortFrom(at(lan4, n).Addr(), 80)
		p.Serve(t, server)
		reaches(t, "the node", node.Namespace, netip.Addr{}, server, netip.Addr{})
	}
	if err := old.withdraw(t, "net2", at(lan4, 103).Addr()); err == nil {
		t.Error("an address is withdrawn from an interface that the kernel does not have")
	}
}

func TestRunningPodsConflictIsReportedAndItsClientsReturnAfterwards(t *testing.T) {
	t.Parallel()
	eachFamily(t, func(t *testing.T, networks nets) {
		lan := nettest.NewSwitch(t)
		client, _ := lan.Host(t, networks.at(1)...)
		node := newMachine(t, lan, "", networks.at(11)...)
		p := node.pod(t, "a1")
		p.underlay(t, networks, 101)
		stranger, mac := lan.Host(t, networks.at(101)...)
		var guarded []nodenet.Guarded
		for _, a := range networks.at(101) {
			guarded = append(guarded, nodenet.Guarded{Netns: p.id, Interface: "eth0", Addr: a.Addr(), Bits: a.Bits(), Probe: true})
			client.Run(t, "ip", "neigh", "replace", a.Addr().String(), "lladdr", mac.String(), "nud", "stale", "dev", "eth0")
		}
		keeper := node.upkeep(t, p)
		keeper.changes <- nodenet.DesiredStateChange{Guarded: guarded}
		await := func(conflicts int) (report nodenet.ProblemReport) {
			for deadline := time.Now().Add(time.Minute); ; {
				if report = <-keeper.reports; len(report.Conflicts) == conflicts {
					return report
				} else if time.Now().After(deadline) {
					t.Fatalf("the conflicts are %+v, want %d", report.Conflicts, conflicts)
				}
			}
		}
		for _, c := range await(len(guarded)).Conflicts {
			if cache := client.Run(t, "ip", "neigh", "show", c.Addr.String()); c.MAC != mac.String() || !strings.Contains(cache, mac.String()) {
				t.Errorf("%s is used by %s, want %s, and a client has %s", c.Addr, c.MAC, mac, cache)
			}
		}
		stranger.Run(t, "ip", "link", "set", "eth0", "down")
		await(0)
		own := strings.Fields(p.Run(t, "ip", "-br", "link", "show", "eth0"))[2]
		for _, a := range guarded {
			if cache := client.Run(t, "ip", "neigh", "show", a.Addr.String()); !strings.Contains(cache, own) {
				t.Errorf("after the conflict a client has %s, want %s", cache, own)
			}
		}
	})
}
