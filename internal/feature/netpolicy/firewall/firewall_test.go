package firewall

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/google/nftables"
	"go4.org/netipx"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/rules"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

type (
	sets     = map[string]*rules.Set
	policies = map[string]*rules.Policy
)

func onlyWeb() []rules.Port { return []rules.Port{{Protocol: unix.IPPROTO_TCP, First: web, Last: web}} }

func TestIngressIsTheSameOnEveryWay(t *testing.T) {
	inBothVersions(t, func(l *lan) {
		here, there := l.node(1, 10), l.node(2, 10)
		db, outside := l.pod(here, 10), l.host(3)
		clients := []host{l.pod(here, 11), l.pod(there, 12), l.clusterPod(here, 13), l.clusterPod(there, 14)}
		expectAll := func(want bool, port uint16) {
			l.Helper()
			for _, c := range clients {
				l.expect(want, c, db.addr, port)
				l.expect(want, c, l.addr(ofServices, 10), port)
			}
			l.expect(want, there.host, db.addr, port)
			l.expect(want, outside, db.addr, port)
			if port == web {
				l.expect(want, outside, here.addr, 30010)
				l.expect(want, outside, there.addr, 30010)
				l.expect(want, clients[3], here.addr, 30010)
			}
		}
		l.apply(nil, nil)
		expectAll(true, other)
		if l.hasTable(db) || l.hasTable(here.host) {
			l.Error("there is a table without a policy")
		}

		l.isolate(db, rules.Ingress, "p")
		l.apply(nil, policies{"p": allows(rules.Ingress, rules.Rule{Sets: []string{"clients"}, Ports: onlyWeb()})})
		expectAll(false, web) // The other node does not know of the policy yet.
		l.publish(db, "p")
		l.apply(nil, nil)
		expectAll(false, web)
		l.expect(true, here.host, db.addr, other)
		l.expect(true, db, l.addr(ofServices, 10), other)
		l.expect(true, db, outside.addr, web)

		l.apply(sets{"clients": setOf(0, append(clients, outside, there.host)...)}, nil)
		expectAll(true, web)
		expectAll(false, other)
		if l.hasTable(clients[0]) {
			l.Error("a pod without a policy has a table")
		}
	})
}

func TestEgressIsTheSameOnEveryWay(t *testing.T) {
	inBothVersions(t, func(l *lan) {
		here, there := l.node(1, 11, 12), l.node(2)
		client := l.pod(here, 10)
		servers := []host{l.pod(here, 11), l.pod(there, 12), l.clusterPod(here, 13), l.clusterPod(there, 14), l.host(3), here.host, there.host}
		expectAll := func(want bool, port uint16) {
			l.Helper()
			for _, s := range servers {
				l.expect(want, client, s.addr, port)
			}
			l.expect(want, client, l.addr(ofServices, 11), port)
			l.expect(want, client, l.addr(ofServices, 12), port)
		}
		l.isolate(client, rules.Egress, "p")
		l.apply(sets{"servers": setOf(0, servers...)}, policies{"p": allows(rules.Egress, rules.Rule{Sets: []string{"servers"}, Ports: onlyWeb()})})
		expectAll(true, web)
		expectAll(false, other)
		l.apply(sets{"servers": nil}, nil)
		expectAll(false, web)
		for _, s := range servers {
			l.expect(true, s, client.addr, web)
		}

		// The node could not tell whose this address is.
		stranger := l.addr(onLAN, 99)
		client.Run(l.T, "sh", "-ec", fmt.Sprintf("ip address add %s dev lo nodad; ip route replace %s dev veth0 src %[1]s", stranger, here.addr))
		here.host.Run(l.T, "ip", "route", "add", stranger.String(), "dev", "veth10")
		here.host.Run(l.T, "ip", "neigh", "add", stranger.String(), "dev", "veth10", "lladdr", "02:00:00:00:00:01")
		l.expect(false, client, here.addr, web)

		// Without a masquerade, a request arrives over the LAN, and its reply leaves through the pod's node.
		l.must(inNamespace(there.Path, func(k *kernel) error {
			k.FlushRuleset()
			return k.Flush()
		}))
		l.must(inNamespace(here.Path, func(k *kernel) error {
			k.FlushChain(&nftables.Chain{Name: "snat", Table: &nftables.Table{Name: "proxy", Family: map[bool]nftables.TableFamily{false: unix.NFPROTO_IPV4, true: unix.NFPROTO_IPV6}[l.is6]}})
			return k.Flush()
		}))
		for _, protocol := range []string{"tcp", "udp"} {
			if seen, err := servers[3].Ask(l.T, protocol, netip.Addr{}, netip.AddrPortFrom(client.addr, web)); seen != servers[3].addr.String() {
				l.Errorf("a reply by %s is %q, %v", protocol, seen, err)
			}
		}
	})
}

func TestBlocksRangesAndNamedPorts(t *testing.T) {
	inBothVersions(t, func(l *lan) {
		n := l.node(1)
		db, inside, excepted := l.pod(n, 10), l.host(20), l.host(21)
		all := netipx.RangeOfPrefix(netip.PrefixFrom(db.addr, 0).Masked())
		blocks := []netipx.IPRange{netipx.IPRangeFrom(all.From(), inside.addr), netipx.IPRangeFrom(excepted.addr.Next(), all.To())}
		l.isolate(db, rules.Ingress, "p")
		expect := func(rule rules.Rule, insideWeb, insideOther, exceptedWeb bool) {
			l.Helper()
			l.apply(nil, policies{"p": allows(rules.Ingress, rule)})
			l.expect(insideWeb, inside, db.addr, web)
			l.expect(insideOther, inside, db.addr, other)
			l.expect(exceptedWeb, excepted, db.addr, web)
		}
		tcp := func(first, last uint16) []rules.Port {
			return []rules.Port{{Protocol: unix.IPPROTO_TCP, First: first, Last: last}}
		}
		named := rules.Rule{AnyPeer: true, Ports: []rules.Port{{Protocol: unix.IPPROTO_TCP, Set: "http"}}}
		expect(rules.Rule{AnyPeer: true}, true, true, true)
		expect(rules.Rule{Blocks: blocks}, true, true, false)
		l.expect(true, l.host(22), db.addr, web)
		expect(rules.Rule{Blocks: blocks, Ports: tcp(other, 300)}, false, true, false)
		expect(rules.Rule{AnyPeer: true, Ports: []rules.Port{{Protocol: unix.IPPROTO_UDP, Last: 65535}}}, false, false, false)
		if _, err := inside.Ask(l.T, "udp", netip.Addr{}, netip.AddrPortFrom(db.addr, web)); err != nil {
			l.Error(err)
		}
		expect(named, false, false, false)
		l.apply(sets{"http": {Groups: append(setOf(web, inside).Groups, setOf(other, db).Groups...)}}, nil)
		expect(named, false, true, false)
		l.apply(sets{"http": setOf(web, db)}, nil)
		expect(named, true, false, true)
	})
}

func TestRulesAreRepairedAndOutlastTheContainer(t *testing.T) {
	t.Parallel()
	l := &lan{T: t, link: nettest.NewSwitch(t)}
	n := l.node(1)
	db, client := l.pod(n, 10), l.clusterPod(n, 11)
	l.isolate(db, rules.Ingress)
	l.isolate(db, rules.Egress)
	l.apply(nil, nil)
	repairs := 0
	n.Print = func(string) { repairs++ }
	if n.Repair(); repairs > 0 {
		t.Error("an intact table is written again")
	}
	for _, flush := range []func(*kernel){(*kernel).FlushRuleset, func(k *kernel) { k.FlushTable(k.table) }} {
		l.must(inNamespace(n.Path, func(k *kernel) error { flush(k); return k.Flush() }))
		l.expect(true, client, db.addr, web)
		n.Repair()
		l.expect(false, client, db.addr, web)
	}

	n.Firewall = &Firewall{NodeNetns: n.Path, NetnsDir: n.NetnsDir, Print: n.Print}
	n.Repair()
	n.Apply(rules.Change{})
	l.expect(false, client, db.addr, web)
	n.Apply(rules.Change{Whole: true, Node: &rules.Node{Sandboxes: map[string][]rules.Interface{db.name: nil, "ended": nil}}})
	if l.expect(true, client, db.addr, web); l.hasTable(db) || l.hasTable(n.host) || len(n.problems) > 0 {
		t.Errorf("a table is left. The problems are %v", n.problems)
	}
}

// A failed update is hidden by a write of the whole table, so this test calls the update itself.
func TestLargeTablesAreUpdatedInPlace(t *testing.T) {
	t.Parallel()
	namespace, was := nettest.New(t), table{}
	for round, namespaces := range []int{300, 300, 100} {
		s := state{sets: sets{}, policies: policies{}}
		for i := range namespaces {
			var addrs []netip.Addr
			for host := range 50 {
				addrs = append(addrs, netip.AddrFrom4([4]byte{10, byte(i >> 8), byte(i), byte(2*host + round%2)}))
			}
			id, name := fmt.Sprint(i+round/2), fmt.Sprint(i)
			s.sets[rules.IsolatedPrefix+name] = &rules.Set{Groups: []rules.Group{{Policies: []string{id}, Ranges: rules.Ranges(addrs)}}}
			s.sets[name] = &rules.Set{Groups: []rules.Group{{Ranges: rules.Ranges(addrs)}}}
			s.policies[id] = allows(rules.Ingress, rules.Rule{Sets: []string{name}, Ports: onlyWeb()})
		}
		is := s.nodeTable()
		err := inNamespace(namespace.Path, func(k *kernel) error {
			k.AddTable(k.table)
			if err := k.update(was, is); err != nil {
				return err
			}
			// A dump repeats and omits elements while the kernel resizes the set.
			return apitest.Await(t.Context(), 10*time.Second, "the node has the addresses", func(context.Context) error {
				elements, err := k.GetSetElements(k.set("ingress.4", is.sets["ingress.4"]))
				addrs := map[string]bool{}
				for _, e := range elements {
					addrs[string(e.Key)] = int(e.Key[3])%2 == round%2
				}
				if len(addrs) != 50*namespaces || !addrs[string([]byte{10, 0, 7, byte(round % 2)})] {
					return errors.Join(err, fmt.Errorf("it has %d, want %d", len(addrs), 50*namespaces))
				}
				return nil
			})
		})
		if was = is; err != nil {
			t.Fatalf("round %d: %.300v", round, err)
		}
	}
}
