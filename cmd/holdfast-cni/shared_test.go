package main

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

// The tests of this file concern what all pods of a node share: the lock, the routing rule and the nftables table.

// newNodeWithPods returns a node and pods with both IP families on eth0, for which the coordinator has not run yet.
// Their addresses end in 101, 102 and so on.
func newNodeWithPods(t *testing.T, count byte) (node *machine, pods []*pod) {
	t.Helper()
	networks := nets{lan4, lan6}
	node = newMachine(t, nettest.NewSwitch(t), services, networks.at(11)...)
	for n := range count {
		p := node.pod(t, fmt.Sprintf("5a%d", n))
		p.underlay(t, networks, 101+n)
		pods = append(pods, p)
	}
	return node, pods
}

// holdLock takes the lock of a namespace, as another plugin would. The kind is LOCK_SH or LOCK_EX.
func holdLock(t *testing.T, n *nettest.Namespace, kind int) (unlock func()) {
	t.Helper()
	file, err := os.Open(n.Path)
	must(t, err)
	t.Cleanup(func() { file.Close() })
	must(t, unix.Flock(int(file.Fd()), kind))
	return func() { must(t, unix.Flock(int(file.Fd()), unix.LOCK_UN)) }
}

// isLockFree reports whether a process would get the lock of a namespace at once.
func isLockFree(t *testing.T, n *nettest.Namespace, kind int) bool {
	t.Helper()
	file, err := os.Open(n.Path)
	must(t, err)
	defer file.Close()
	err = unix.Flock(int(file.Fd()), kind|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return false
	}
	// A child that another test is starting may share the file for a moment, so closing it would not be enough.
	must(t, errors.Join(err, unix.Flock(int(file.Fd()), unix.LOCK_UN)))
	return true
}

// awaitBlockedOnLock waits until a plugin waits for a lock.
func (s *started) awaitBlockedOnLock(t *testing.T) {
	t.Helper()
	waiter := regexp.MustCompile(fmt.Sprintf(`-> FLOCK +ADVISORY +\w+ +%d `, s.command.Process.Pid))
	await(t, "the plugin to ask for the lock", func() bool {
		locks, err := os.ReadFile("/proc/locks")
		must(t, err)
		return waiter.Match(locks)
	})
}

// mustHaveSets fails the test unless the node has both tables with all rules, and with these pods in the sets
// "pods" and "marking". A pod is given by the last byte of its addresses.
func (m *machine) mustHaveSets(t *testing.T, pods, marking []byte) {
	t.Helper()
	var want, got []string
	for family, network := range map[nftables.TableFamily]netip.Prefix{nftables.TableFamilyIPv4: lan4, nftables.TableFamilyIPv6: lan6} {
		keys := func(numbers []byte) (keys []string) {
			for _, n := range numbers {
				keys = append(keys, fmt.Sprintf("%x", at(network, n).Addr().AsSlice()))
			}
			return keys
		}
		want = append(want, fmt.Sprintf("nft %d postrouting: 11 rules, pods %s, marking %s", family, keys(pods), keys(marking)))
	}
	m.Do(t, func() (err error) {
		got, err = appendTables(nil)
		return err
	})
	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("the node has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestAddFinishesWhileAnotherAddStandsStill(t *testing.T) {
	t.Parallel()
	node, pods := newNodeWithPods(t, 3)
	pods[0].add(t, "eth0", "")
	pods[1].trace(t, "ADD", "eth0", func(r *netlinkRequest) {
		if !r.isTransaction() || !r.socket.onNode {
			return
		}
		if isLockFree(t, node.Namespace, unix.LOCK_EX) {
			t.Error("the ADD does not exclude a DEL")
		}
		if !isLockFree(t, node.Namespace, unix.LOCK_SH) {
			t.Fatal("the ADD excludes other ADDs")
		}
		pods[2].add(t, "eth0", "")
	})
	node.mustHaveSets(t, []byte{101, 102, 103}, []byte{101, 102, 103})
	atOnce(t, "CHECK", pods)
}

func TestAddsOfOnePodExcludeEachOther(t *testing.T) {
	t.Parallel()
	_, pods := newNodeWithPods(t, 1)
	pods[0].trace(t, "ADD", "eth0", func(r *netlinkRequest) {
		if r.isTransaction() && isLockFree(t, pods[0].Namespace, unix.LOCK_SH) {
			t.Error("the ADD does not hold the pod's lock")
		}
	})
}

// If the container of the node's network saw the routes of a first pod before the table, it would report a repair.
func TestAddThatBuildsTheTableChangesNothingUntilItIsAlone(t *testing.T) {
	t.Parallel()
	node, pods := newNodeWithPods(t, 1)
	empty := state(t, node.Namespace)
	unlock := holdLock(t, node.Namespace, unix.LOCK_SH)
	add := pods[0].begin(t, "ADD", "eth0", "")
	add.awaitBlockedOnLock(t)
	mustBe(t, node.Namespace, empty)
	unlock()
	mustSucceed(t, add.wait(t))
	node.mustHaveSets(t, []byte{101}, []byte{101})
}

func TestDelExcludesAddsExceptWhileItDeletesItsLink(t *testing.T) {
	t.Parallel()
	node, pods := newNodeWithPods(t, 2)
	pods[0].add(t, "eth0", "")
	node.Run(t, "ip", "link", "set", pods[0].hostEnd(), "down") // A DEL deletes only such a link itself.
	pods[0].trace(t, "DEL", "eth0", func(r *netlinkRequest) {
		switch {
		case r.isTransaction() || r.header.Type == unix.RTM_DELRULE:
			if isLockFree(t, node.Namespace, unix.LOCK_SH) {
				t.Error("the DEL removes what pods share, and does not exclude ADDs")
			}
		case r.header.Type == unix.RTM_DELLINK:
			if !isLockFree(t, node.Namespace, unix.LOCK_EX) {
				t.Fatal("the DEL holds the lock while it deletes its link")
			}
			pods[1].add(t, "eth0", "")
		}
	})
	mustHaveNo(t, node.Namespace, pods[0].hostEnd())
	node.mustHaveSets(t, []byte{102}, []byte{102})
	pods[1].check(t, "eth0", "")
}

func TestAddRebuildsADamagedTableForAllPods(t *testing.T) {
	t.Parallel()
	for _, d := range []damage{{"nft flush ruleset", flushRuleset}, {"a flushed chain", flushChain}} {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			node, pods := newNodeWithPods(t, 3)
			atOnce(t, "ADD", pods[:1])
			d.do(t, node.Namespace, "")
			atOnce(t, "ADD", pods[1:])
			node.mustHaveSets(t, []byte{101, 102, 103}, []byte{101, 102, 103})
		})
	}
}

func TestAddAndDelOutliveAFirewallThatFlushesTheRulesetMeanwhile(t *testing.T) {
	t.Parallel()
	node, pods := newNodeWithPods(t, 2)
	pods[0].add(t, "eth0", "")
	traceWithFlush := func(verb string) {
		flushed := false
		pods[1].trace(t, verb, "eth0", func(r *netlinkRequest) {
			if r.isTransaction() && r.socket.onNode && !flushed {
				flushRuleset(t, node.Namespace, "")
				flushed = true
			}
		})
	}
	traceWithFlush("ADD")
	node.mustHaveSets(t, []byte{101, 102}, []byte{101, 102})
	traceWithFlush("DEL")
	node.mustHaveSets(t, []byte{101}, []byte{101})
}

func TestDelCleansUpAfterAPodThatHadNoDel(t *testing.T) {
	t.Parallel()
	node, pods := newNodeWithPods(t, 3)
	atOnce(t, "ADD", pods)
	node.Run(t, "ip", "link", "del", pods[0].hostEnd())
	atOnce(t, "DEL", pods[1:2])
	node.mustHaveSets(t, []byte{103}, []byte{103})
}

func TestLastDelKeepsTheRuleOfATableWithForeignRoutes(t *testing.T) {
	t.Parallel()
	node, pods := newNodeWithPods(t, 1)
	atOnce(t, "ADD", pods)
	node.Run(t, "ip", "route", "add", "192.0.2.0/24", "dev", "eth0", "table", "500")
	atOnce(t, "DEL", pods)
	for family, want := range map[string]bool{"-4": true, "-6": false} {
		if rules := node.Run(t, "ip", family, "rule"); strings.Contains(rules, "lookup 500") != want {
			t.Errorf("ip %s rule shows\n%s\nwant a rule for table 500: %t", family, rules, want)
		}
	}
}

// A pod in mode overlay does not mark its replies, so requests to it must be masqueraded.
func TestOverlayPodTakesOverTheAddressOfAnUnderlayPodThatHadNoDel(t *testing.T) {
	t.Parallel()
	networks := nets{lan4, lan6}
	node, pods := newNodeWithPods(t, 2)
	atOnce(t, "ADD", pods)
	pods[0].Run(t, "ip", "link", "del", "eth0")
	node.Run(t, "ip", "neigh", "add", "10.6.0.101", "lladdr", "02:00:00:00:00:01", "dev", "eth0", "nud", "stale")
	next := node.pod(t, "5b")
	next.overlay(t, 5)
	next.attach(t, "net1", "eth0", nic{networks.at(101), routers(networks)})
	next.add(t, "net1", "")
	node.mustHaveSets(t, []byte{101, 102}, []byte{102})
	for _, a := range networks.at(101) {
		entries := node.Run(t, "ip", "neigh", "show", "to", a.Addr().String())
		if strings.Contains(entries, pods[0].hostEnd()) || strings.Contains(entries, "02:00:00:00:00:01") {
			t.Errorf("the node keeps a neighbour entry of the earlier pod:\n%s", entries)
		}
	}
}

// The node routes for a pod's first interface if the pod's gateway is an address of the node's bridge.
func TestLinkLocalGatewayOnABridgeCountsAsTheNode(t *testing.T) {
	t.Parallel()
	networks := nets{lan4, lan6}
	node, _ := newNodeWithPods(t, 0)
	p := node.pod(t, "5c")
	node.Run(t, "ip", "link", "add", "cni0", "type", "bridge")
	node.Up(t, "cni0", netip.MustParsePrefix("169.254.1.1/32"))
	p.plugVeth(t, "vethport")
	node.Run(t, "ip", "link", "set", "vethport", "master", "cni0", "up")
	p.Up(t, "eth0", netip.MustParsePrefix("172.30.1.5/24"))
	p.Run(t, "ip", "route", "add", "default", "via", "169.254.1.1", "dev", "eth0", "onlink")
	p.attach(t, "net1", "eth0", nic{networks.at(101), routers(networks)})
	p.add(t, "net1", "")
	mustRoute(t, p.Namespace, "172.30.1.9 from 10.6.0.101", "dev eth0")
}
