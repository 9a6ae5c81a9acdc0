package routing

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet/keeper"
	"github.com/holdfast-ipam/holdfast/lease"
)

// linked is a node on a link with the others. It forwards packets, and has the routes of its sender.
type linked struct {
	*nettest.Namespace
	sender *DesiredStateSender
	pods   int
}

// newTestNode returns the node a, b or c, with its address by via.
func newTestNode(t *testing.T, link *nettest.Switch, name string) *linked {
	t.Helper()
	v4, v6 := via(netip.MustParsePrefix("0.0.0.0/0"))(name), via(netip.MustParsePrefix("::/0"))(name)
	on, _ := link.Host(t, netip.PrefixFrom(v4, 16), netip.PrefixFrom(v6, 64))
	m := &linked{Namespace: on, sender: NewDesiredStateSender(name)}
	m.Set(t, "1", "ipv4/ip_forward", "ipv6/conf/all/forwarding")
	m.sender.SetRoutableAddresses(set(t, "10.6.0.0/16", "fd00::/64"))
	m.sender.MarkTableComplete()
	dir := t.TempDir()
	socket := filepath.Join(dir, "s")
	var k *keeper.Keeper
	m.Do(t, func() (err error) {
		k, err = keeper.New(keeper.Options{Socket: socket, NetnsDir: dir, RequestsDir: dir, Print: func(line string) { t.Log(line) }})
		return err
	})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, run := range []func() error{func() error { return k.Run(ctx) }, func() error { return run(ctx, m.sender, socket) }} {
		running.Go(func() {
			if err := run(); err != nil {
				t.Error(err)
			}
		})
	}
	t.Cleanup(func() { cancel(); running.Wait() })
	return m
}

// pod makes a pod as the plugin ptp does: a pair of interfaces, a route on the node, and all routes
// of the pod through the gateway. It answers at port 80.
func (m *linked) pod(t *testing.T, addrs ...string) *nettest.Namespace {
	t.Helper()
	m.pods++
	pod, link := nettest.New(t), fmt.Sprint("veth", m.pods)
	m.Run(t, "ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", pod.Path)
	pod.Up(t, "eth0")
	m.Up(t, link)
	for _, addr := range addrs {
		gateway, length := "10.6.0.1", "/32"
		if netip.MustParseAddr(addr).Is6() {
			gateway, length = "fd00::1", "/128"
		}
		m.Run(t, "ip", "address", "add", gateway+length, "dev", link, "nodad")
		m.Run(t, "ip", "route", "add", addr+length, "dev", link)
		pod.Run(t, "ip", "address", "add", addr+length, "dev", "eth0", "nodad")
		pod.Run(t, "ip", "route", "add", gateway+length, "dev", "eth0")
		pod.Run(t, "ip", "route", "add", "default", "via", gateway, "dev", "eth0")
		pod.Serve(t, netip.AddrPortFrom(netip.MustParseAddr(addr), 80))
	}
	return pod
}

// mustReach fails the test unless the pod soon reaches an address, and is seen there with its own.
func mustReach(t *testing.T, pod *nettest.Namespace, from, to string) {
	t.Helper()
	var answer string
	var err error
	for begun := time.Now(); time.Since(begun) < 20*time.Second; time.Sleep(10 * time.Millisecond) {
		answer, err = pod.Ask(t, "tcp", netip.Addr{}, netip.AddrPortFrom(netip.MustParseAddr(to), 80))
		if err == nil && answer == from {
			t.Logf("%s reaches %s after %s", from, to, time.Since(begun))
			return
		}
	}
	t.Errorf("%s does not reach %s: it is seen as %q, %v", from, to, answer, err)
}

func TestPodsOfDifferentNodesReachEachOther(t *testing.T) {
	link := nettest.NewSwitch(t)
	nodes := []*linked{newTestNode(t, link, "a"), newTestNode(t, link, "b"), newTestNode(t, link, "c")}
	putBlock := func(block *lease.Block) {
		for _, m := range nodes {
			m.sender.PutBlock(block, all, via(block.Prefix()))
		}
	}
	putBlock(blockOf(t, "10.6.1.0/28", 0xff, 0xff00))
	putBlock(blockOf(t, "fd00::10/124", 0xff, 0, 0xff00))
	onA, onB := nodes[0].pod(t, "10.6.1.2", "fd00::12"), nodes[1].pod(t, "10.6.1.9")
	onC := nodes[2].pod(t, "fd00::19")
	mustReach(t, onA, "10.6.1.2", "10.6.1.9")
	mustReach(t, onB, "10.6.1.9", "10.6.1.2")
	mustReach(t, onA, "fd00::12", "fd00::19")
	mustReach(t, onC, "fd00::19", "fd00::12")

	if _, err := onB.Ask(t, "tcp", netip.Addr{}, netip.MustParseAddrPort("10.6.1.3:80")); !errors.Is(err, syscall.EHOSTUNREACH) {
		t.Errorf("without a pod at the address, the error is %v", err)
	}

	// A pod of a StatefulSet moves from node a to node c.
	nodes[0].Run(t, "ip", "link", "delete", "veth1")
	putBlock(blockOf(t, "10.6.1.0/28", 0xff&^4, 0xff00, 4))
	moved := nodes[2].pod(t, "10.6.1.2")
	mustReach(t, onB, "10.6.1.9", "10.6.1.2")
	mustReach(t, moved, "10.6.1.2", "10.6.1.9")
}
