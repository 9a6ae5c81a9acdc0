package main

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/containernetworking/cni/libcni"
	current "github.com/containernetworking/cni/pkg/types/100"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

// site is a node on two VLANs, up6 and up7, for whole networks with the reference plugins. The router of both runs
// radvd, is fe80::1 on each, and drops a packet that comes from the wrong VLAN.
type site struct {
	*machine
	vlans  map[int]*nettest.Switch
	router *nettest.Namespace
	// stopRadvd ends the advertisements in a VLAN.
	stopRadvd map[int]func()
	// far is a client behind the router.
	far    *nettest.Namespace
	answer atomic.Value
	pods   int
}

var (
	farAddr = netip.MustParseAddr("2001:db8::9")
	// thread is a network that the router advertises in VLAN 7.
	thread = netip.MustParsePrefix("fd00:77::/64")
)

// newSite returns a site whose agent gives the coordinator the settings, JSON without braces.
func newSite(t *testing.T, settings string) *site {
	t.Helper()
	s := &site{machine: newMachine(t, nettest.NewSwitch(t), "", prefixes("10.1.0.11/16", "fd00:1::11/64")...), router: nettest.New(t), vlans: map[int]*nettest.Switch{}, stopRadvd: map[int]func(){}}
	must(t, buildReferencePlugins())
	s.agent = newAgentFunc(t, func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, map[string]string{
			cni.PathAdd: fmt.Sprint(s.answer.Load()), cni.PathCoordination: `{"mode":"auto"` + settings + `}`,
			cni.PathStatus: `{"ready":true}`, cni.PathConflict: `{"reason":"it is kept"}`,
		}[r.URL.Path])
	})
	s.Set(t, "1", "ipv6/conf/default/disable_ipv6") // The node sends nothing in the VLANs.
	s.router.Set(t, "1", "ipv6/conf/default/addr_gen_mode", "ipv4/ip_forward")
	for _, vlan := range []int{6, 7} {
		name, a := fmt.Sprint("up", vlan), nettest.Advertisement{Prefix: netip.MustParsePrefix(fmt.Sprintf("fd00:%d::/64", vlan))}
		if vlan == 7 {
			a.Routes, a.IsPreferred = []netip.Prefix{thread}, true
		}
		s.vlans[vlan] = nettest.NewSwitch(t)
		s.vlans[vlan].Plug(t, s.Namespace, name)
		s.Up(t, name)
		s.vlans[vlan].Plug(t, s.router, name)
		s.router.Up(t, name, prefixes(fmt.Sprintf("10.%d.0.1/16", vlan), fmt.Sprintf("fd00:%d::1/64", vlan), "fe80::1/64")...)
		s.router.Run(t, "ip6tables", "-A", "FORWARD", "-i", name, "!", "-s", a.Prefix.String(), "-j", "DROP")
		s.stopRadvd[vlan] = s.router.Advertise(t, name, a)
	}
	s.Set(t, "0", "ipv6/conf/default/disable_ipv6")
	wide := nettest.NewSwitch(t)
	wide.Plug(t, s.router, "wide")
	s.router.Up(t, "wide", prefixes("2001:db8::1/64", "fe80::1/64")...)
	s.far, _ = wide.Host(t, netip.PrefixFrom(farAddr, 64))
	s.far.Run(t, "ip", "route", "add", "default", "via", "2001:db8::1")
	serve(t, s.far, netip.PrefixFrom(farAddr, 64))
	return s
}

// newPod returns a pod without interfaces, which has inherited forwarding from its node.
func (s *site) newPod(t *testing.T) *pod {
	t.Helper()
	s.pods++
	p := s.pod(t, fmt.Sprintf("c%d", s.pods))
	p.Set(t, "1", "ipv4/ip_forward")
	p.Set(t, "64", "ipv6/conf/default/accept_ra_rt_info_max_plen") // Linux otherwise learns only default routes.
	p.Serve(t, on(netip.IPv6Unspecified()))
	return p
}

// tryJoin adds a pod to a network, for which the agent gives the answer. args are further pairs of CNI_ARGS.
func (s *site) tryJoin(t *testing.T, p *pod, ifName, conf, answer string, args ...[2]string) (result *current.Result, refusal error) {
	t.Helper()
	s.answer.Store(answer)
	for _, plugin := range []string{`"type":"spiderpool"`, `"type":"ifacer"`, `"type":"coordinator"`} {
		conf = strings.ReplaceAll(conf, plugin, fmt.Sprintf(`%s,"ipam_unix_socket_path":%q`, plugin, s.agent.socket))
	}
	list, err := libcni.NetworkConfFromBytes([]byte(conf))
	must(t, err)
	runtime := libcni.NewCNIConfigWithCacheDir([]string{bin, referencePlugins()}, t.TempDir(), nil)
	args = append(args, [][2]string{{"IgnoreUnknown", "1"}, {"K8S_POD_NAMESPACE", "default"}, {"K8S_POD_NAME", "db-0"}}...)
	s.Do(t, func() (err error) {
		printed, err := runtime.AddNetworkList(t.Context(), list, &libcni.RuntimeConf{ContainerID: p.id, NetNS: p.Path, IfName: ifName, Args: args})
		if refusal = err; err != nil {
			return nil
		}
		result, err = current.NewResultFromResult(printed)
		return err
	})
	return result, refusal
}

func (s *site) join(t *testing.T, p *pod, ifName, conf, answer string, args ...[2]string) *current.Result {
	t.Helper()
	result, err := s.tryJoin(t, p, ifName, conf, answer, args...)
	must(t, err)
	return result
}

// macvlanIn returns a rendered network in a VLAN, with further keys of its spec.
func macvlanIn(t *testing.T, vlan int, keys string) string {
	t.Helper()
	return render(t, fmt.Sprintf("{cniType: macvlan, macvlan: {master: [up%d]}, %s}", vlan, keys))
}

// answerWith returns the agent's answer with further keys, and with addresses such as "fd00:6::65/64 via fe80::1".
func answerWith(keys string, addresses ...string) string {
	var all, routes []string
	for _, a := range addresses {
		prefix, gateway, hasGateway := strings.Cut(a, " via ")
		all = append(all, fmt.Sprintf(`{"prefix":%q,"gateway":%q,"pool":"p","probe":"quick"}`, prefix, gateway))
		if hasGateway {
			routes = append(routes, fmt.Sprintf(`{"destination":%q,"gateway":%q}`, map[bool]string{false: "0.0.0.0/0", true: "::/0"}[strings.Contains(a, ":")], gateway))
		}
	}
	return fmt.Sprintf(`{"addresses":[%s],"routes":[%s]%s}`, strings.Join(all, ","), strings.Join(routes, ","), keys)
}

// formed returns the usable addresses that an interface has formed by itself.
func (p *pod) formed(t *testing.T, ifName string) (addrs []netip.Addr) {
	t.Helper()
	for line := range strings.Lines(p.Run(t, "ip", "-6", "-o", "address", "show", "dev", ifName, "scope", "global", "dynamic", "-tentative")) {
		addrs = append(addrs, netip.MustParsePrefix(strings.Fields(line)[3]).Addr())
	}
	return addrs
}

func (p *pod) awaitFormed(t *testing.T, ifName string) netip.Addr {
	t.Helper()
	await(t, "an address by SLAAC on "+ifName, func() bool { return len(p.formed(t, ifName)) > 0 })
	return p.formed(t, ifName)[0]
}

// awaitRoute waits until `ip -6 route` with the arguments prints the words.
func (p *pod) awaitRoute(t *testing.T, args, words string) {
	t.Helper()
	await(t, fmt.Sprintf("%q in ip -6 route %s", words, args), func() bool {
		return strings.Contains(p.Run(t, "sh", "-c", "ip -6 route "+args+" 2>&1 || true"), words)
	})
}

// learnsSpareRouters reports whether an interface learns default routes that it does not need. Before Linux 5.12 these
// could not be ranked, so the plugins turn that off.
func learnsSpareRouters() bool {
	_, err := os.Stat("/proc/sys/net/ipv6/conf/lo/ra_defrtr_metric")
	return err == nil
}

func TestOnlyAFurtherInterfaceWithoutAnIPv6PoolFormsAddresses(t *testing.T) {
	t.Parallel()
	const v4, v6 = "10.7.0.101/16 via 10.7.0.1", "fd00:7::65/64 via fd00:7::1"
	for name, c := range map[string]struct {
		ifName, keys string
		addresses    []string
		forms        bool
	}{
		"eth0 with IPv4":                {"eth0", "", []string{v4}, false},
		"eth0 with both":                {"eth0", "", []string{v4, v6}, false},
		"eth0 behind the same router":   {"eth0", "", []string{"fd00:7::65/64 via fe80::1"}, false},
		"eth0 without a gateway":        {"eth0", "", []string{"fd00:7::65/64"}, false},
		"eth0 without the coordinator":  {"eth0", "enableCoordinator: false", []string{v4, v6}, false},
		"eth0 whose network wants it":   {"eth0", "ipam: {slaac: true}", []string{v4}, true},
		"net1 with IPv4":                {"net1", "", []string{v4}, true},
		"net1 with both":                {"net1", "", []string{v4, v6}, false},
		"net1 whose network refuses it": {"net1", "ipam: {slaac: false}", []string{v4}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, "")
			p := s.newPod(t)
			if c.ifName != "eth0" {
				p.overlayOf(t, 5, nets{netip.MustParsePrefix("10.244.1.0/24")})
			}
			s.join(t, p, c.ifName, macvlanIn(t, 7, c.keys), answerWith("", c.addresses...))
			p.awaitRoute(t, "show proto ra", thread.String()+" via fe80::1 dev "+c.ifName)
			if c.forms {
				reaches(t, "a client in another network", p.Namespace, netip.Addr{}, on(farAddr), p.awaitFormed(t, c.ifName))
				return
			}
			if all := p.Run(t, "ip", "-6", "address", "show", "dynamic"); all != "" {
				t.Errorf("the pod has formed an address:\n%s", all)
			}
			if strings.Contains(c.addresses[len(c.addresses)-1], ":") {
				reaches(t, "a client in another network", p.Namespace, netip.Addr{}, on(farAddr), netip.MustParseAddr("fd00:7::65"))
			}
		})
	}
}

// The plugins for SR-IOV and Open vSwitch set the interface up before they call the IPAM.
func TestInterfaceThatWasUpLosesWhatItHasFormed(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	p := s.newPod(t)
	s.Macvlan(t, "up6", p.Namespace, "eth0")
	p.awaitFormed(t, "eth0")
	s.answer.Store(answerWith("", "10.6.0.101/16"))
	mustSucceed(t, p.runIPAM(t, `,"mac_prefix":"0a:1b"`))
	p.awaitRoute(t, "show dev eth0", "fd00:6::/64") // The router has answered.
	if all := p.Run(t, "ip", "-6", "-o", "address", "show", "dev", "eth0"); strings.Count(all, "inet6") != 1 || !strings.Contains(all, "fe80::81b:aff:fe06:65/") {
		t.Errorf("want only the link-local address of the new MAC address:\n%s", all)
	}
}

// The plugin sbr empties the main table, and the router answers only once. So the node has to ask again after the plugins.
func TestNetworkOfThePluginStaticGetsItsRoutesAsBefore(t *testing.T) {
	t.Parallel()
	const conf = `{"cniVersion":"0.3.1","name":"iot","plugins":[
		{"type":"macvlan","master":"up7","ipam":{"type":"spiderpool","routes":[{"dst":"::/0","gw":"fe80::1"}]}},{"type":"sbr"}]}`
	for _, probe := range []string{"", "quick", "long"} {
		t.Run("probe "+probe, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, "")
			p := s.newPod(t)
			s.join(t, p, "net1", conf, strings.Replace(answerWith("", "fd00:7::65/64"), "quick", probe, 1))
			p.Run(t, "ip", "-6", "route", "flush", "proto", "ra") // The first answer may have come after sbr.
			guarded := nodenet.Guarded{Netns: p.id, Interface: "net1", Addr: netip.MustParseAddr("fd00:7::65"), Bits: 64, Probe: probe != ""}
			s.upkeep(t, p).changes <- nodenet.DesiredStateChange{Guarded: []nodenet.Guarded{guarded}}
			p.awaitRoute(t, "show proto ra", thread.String())
			mustReach(t, "a client in another network", p.Namespace, on(farAddr))
		})
	}
	t.Run("only the pool's gateway", func(t *testing.T) {
		t.Parallel()
		s, own := newSite(t, ""), netip.MustParseAddr("fd00:7::65")
		p := s.newPod(t)
		p.Set(t, "0", "ipv6/conf/default/accept_ra_defrtr")
		s.join(t, p, "net1", conf, answerWith("", "fd00:7::65/64 via fe80::1"))
		reaches(t, "a client in another network", p.Namespace, own, on(farAddr), own)
	})
	t.Run("without sbr", func(t *testing.T) {
		t.Parallel()
		s := newSite(t, "")
		p := s.newPod(t)
		s.join(t, p, "net1", strings.Replace(conf, `,{"type":"sbr"}`, "", 1), answerWith("", "fd00:7::65/64"))
		mustReach(t, "a client in another network", p.Namespace, on(farAddr))
	})
	t.Run("beside an interface with a default route", func(t *testing.T) {
		t.Parallel()
		s := newSite(t, "")
		p := s.newPod(t)
		s.join(t, p, "eth0", macvlanIn(t, 6, "enableCoordinator: false"), answerWith("", "fd00:6::65/64"))
		p.awaitRoute(t, "show proto ra default", "dev eth0")
		s.join(t, p, "net1", conf, answerWith("", "fd00:7::65/64"))
		p.Run(t, "ip", "-6", "route", "flush", "proto", "ra", "dev", "net1")
		guarded := nodenet.Guarded{Netns: p.id, Interface: "net1", Addr: netip.MustParseAddr("fd00:7::65"), Bits: 64}
		s.upkeep(t, p).changes <- nodenet.DesiredStateChange{Guarded: []nodenet.Guarded{guarded}}
		p.awaitRoute(t, "show proto ra", thread.String())
		mustRoute(t, p.Namespace, farAddr.String(), "dev eth0") // VLAN 7 has the router with the higher preference.
	})
}

// A predecessor answers for two seconds, in which an interface with IPv6 would ask for routers.
func TestInterfaceSendsOnlyProbesUntilTheIPAMHasEnded(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	s.vlans[6].Host(t, at(lan4, 101))
	p := s.newPod(t)
	s.Run(t, "ip", "link", "add", "link", "up6", "name", "net9", "netns", p.Path, "type", "macvlan")
	p.Run(t, "ip", "link", "set", "net9", "name", "eth0")
	s.answer.Store(`{"addresses":[{"prefix":"10.6.0.101/16","probe":"quick","needed":true}]}`)
	says(t, cniError(t, p.runIPAM(t, "")), "is used by")
	if counters := strings.Fields(p.Run(t, "grep", "Icmp6OutMsgs", "/proc/net/dev_snmp6/eth0")); counters[1] != "0" {
		t.Errorf("the kernel has sent %s messages of IPv6", counters[1])
	}
}

func TestIPv6AddressesAreUsableWhenTheADDEnds(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ keys, address string }{
		"with a gateway":          {"", "fd00:6::65/64 via fd00:6::1"},
		"without a gateway":       {"", "fd00:6::65/64"},
		"without the coordinator": {"enableCoordinator: false", "fd00:6::65/64"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, "")
			p := s.newPod(t)
			p.Set(t, "1000", "ipv6/conf/default/dad_transmits") // The kernel's detection would outlast the test.
			s.join(t, p, "eth0", macvlanIn(t, 6, c.keys), answerWith("", c.address))
			usable := p.Run(t, "ip", "-6", "address", "show", "dev", "eth0", "-tentative")
			if !strings.Contains(usable, "fd00:6::65/64") || !strings.Contains(usable, "fe80::") {
				t.Errorf("the usable addresses are:\n%s", usable)
			}
			mustRoute(t, p.Namespace, "fd00:6::1", "dev eth0")
			if c.keys == "" {
				mustRoute(t, p.Namespace, "fd00:1::11", "dev veth0 proto 72 src fd00:6::65")
			}
		})
	}
}

func TestDuplicateIPv6AddressIsFoundWithoutTheKernel(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	_, mac := s.vlans[6].Host(t, netip.MustParsePrefix("fd00:6::65/64"))
	answer := strings.Replace(answerWith("", "fd00:6::65/64 via fd00:6::1"), "quick", "long", 1)
	if _, err := s.tryJoin(t, s.newPod(t), "eth0", macvlanIn(t, 6, ""), answer); err == nil || !strings.Contains(err.Error(), "is used by "+mac.String()) {
		t.Errorf("the pod's start ends with %v", err)
	}
}

func TestEachInterfaceAnswersForWhatItHasLearned(t *testing.T) {
	t.Parallel()
	type attachment struct {
		ifName    string
		vlan      int
		addresses []string
	}
	four := func(ifName string, vlan int) attachment {
		return attachment{ifName, vlan, []string{fmt.Sprintf("10.%d.0.101/16 via 10.%[1]d.0.1", vlan)}}
	}
	both := func(ifName string, vlan int, gateway string) attachment {
		return attachment{ifName, vlan, append(four(ifName, vlan).addresses, fmt.Sprintf("fd00:%d::65/64%s", vlan, gateway))}
	}
	for name, c := range map[string]struct {
		settings string
		nics     []attachment
		// lead is the interface with the pod's IPv6 default route. VLAN 7 has the router with the higher preference.
		lead string
	}{
		"two VLANs by SLAAC":           {"", []attachment{four("net1", 6), four("net2", 7)}, "net1"},
		"the pod chooses the second":   {`,"defaultRouteInterface":"net2"`, []attachment{four("net1", 7), four("net2", 6)}, "net2"},
		"a pool on eth0":               {"", []attachment{both("eth0", 6, " via fd00:6::1"), four("net1", 7)}, "eth0"},
		"a pool on eth0, net1 chosen":  {`,"defaultRouteInterface":"net1"`, []attachment{both("eth0", 6, " via fd00:6::1"), four("net1", 7)}, "net1"},
		"no IPv6 on eth0":              {"", []attachment{four("eth0", 7), four("net1", 6)}, "net1"},
		"pools with gateways":          {"", []attachment{both("eth0", 6, " via fe80::1"), both("net1", 7, " via fe80::1")}, "eth0"},
		"pools that leave it to radvd": {"", []attachment{both("eth0", 6, ""), both("net1", 7, "")}, "eth0"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, c.settings)
			p := s.newPod(t)
			s.upkeep(t, p)
			if c.nics[0].ifName != "eth0" {
				p.overlayOf(t, 5, nets{netip.MustParsePrefix("10.244.1.0/24")})
			}
			for _, nic := range c.nics {
				s.join(t, p, nic.ifName, macvlanIn(t, nic.vlan, ""), answerWith("", nic.addresses...))
			}
			for _, nic := range c.nics {
				needsNoRouter := len(nic.addresses) == 1 && nic.ifName == "eth0" || len(nic.addresses) == 2 && strings.Contains(nic.addresses[1], "via")
				if !needsNoRouter || learnsSpareRouters() {
					p.awaitRoute(t, "show proto ra default", "dev "+nic.ifName)
				}
			}
			for _, nic := range c.nics {
				addr := netip.MustParseAddr(fmt.Sprintf("fd00:%d::65", nic.vlan))
				if len(nic.addresses) == 1 && nic.ifName == "eth0" {
					p.awaitRoute(t, fmt.Sprintf("get fd00:%d::9", nic.vlan), "dev "+c.lead)
					continue
				}
				if len(nic.addresses) == 1 {
					addr = p.awaitFormed(t, nic.ifName)
				}
				for _, to := range []string{farAddr.String(), "fd00:6::9", "fd00:7::9"} {
					p.awaitRoute(t, fmt.Sprintf("get %s from %s", to, addr), "dev "+nic.ifName)
				}
				reachesBy(t, "the pod on "+nic.ifName, s.far, netip.Addr{}, on(addr), farAddr, "tcp")
				if nic.vlan == 7 {
					inTable := fmt.Sprintf("get fibmatch %s from %s", thread.Addr().Next(), addr)
					p.awaitRoute(t, inTable, thread.String()+" via fe80::1")
					defer func() {
						s.stopRadvd[7]()
						await(t, "the end of the withdrawn route", func() bool {
							return !strings.Contains(p.Run(t, "ip", "-6", "route", "show", "table", "all"), thread.String())
						})
					}()
				}
			}
			if !learnsSpareRouters() { // The upkeep ranks the routes in place of the kernel.
				p.awaitRoute(t, "get "+farAddr.String(), "dev "+c.lead)
			}
			mustRoute(t, p.Namespace, farAddr.String(), "dev "+c.lead)
			reaches(t, "a client in another network", p.Namespace, netip.Addr{}, on(farAddr), netip.Addr{})
		})
	}
}

func TestSwitchSeesOnlyTheFinalMACAddress(t *testing.T) {
	t.Parallel()
	const v4, v6, prefix, named = "10.6.0.101/16", "fd00:6::1:65/64 via fd00:6::1", `coordinator: {podMACPrefix: "0a:1b"}`, "02:00:00:00:07:01"
	const onBridge = `{cniType: bridge, bridge: {name: br6}}`
	for name, c := range map[string]struct{ conf, settings, answer, named, want string }{
		"the network's prefix":     {macvlanIn(t, 6, prefix), "", answerWith("", v4), "", "0a:1b:0a:06:00:65"},
		"only IPv6":                {macvlanIn(t, 6, prefix), "", answerWith("", v6), "", "0a:1b:00:01:00:65"},
		"the cluster's prefix":     {macvlanIn(t, 6, ""), `,"podMACPrefix":"0a:2c"`, answerWith(`,"macPrefix":"0a:2c"`, v4, v6), "", "0a:2c:0a:06:00:65"},
		"both prefixes":            {macvlanIn(t, 6, prefix), `,"podMACPrefix":"0a:2c"`, answerWith(`,"macPrefix":"0a:2c"`, v4), "", "0a:1b:0a:06:00:65"},
		"a pod's, beside a prefix": {macvlanIn(t, 6, prefix), "", answerWith("", v4), named, named},
		"a pod's, on a bridge":     {render(t, onBridge), "", answerWith("", v4), named, named},
		"a machine's":              {render(t, onBridge), "", answerWith(`,"machine":true`, v4), "", "0a:48:0a:06:00:65"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, c.settings)
			if strings.Contains(c.conf, "br6") {
				s.Run(t, "sh", "-c", "ip link add br6 type bridge mcast_snooping 0; echo 1 >/proc/sys/net/ipv6/conf/br6/disable_ipv6; ip link set br6 up; ip link set up6 master br6")
				await(t, "the cable to the switch", func() bool { return s.Forwards(t) && s.vlans[6].Forwards(t) })
			}
			p := s.newPod(t)
			var args [][2]string
			if c.named != "" {
				args = append(args, [2]string{"MAC", c.named})
			}
			result := s.join(t, p, "eth0", c.conf, c.answer, args...)
			if has := macOf(t, p.Namespace); has != c.want || !slices.ContainsFunc(result.Interfaces, func(i *current.Interface) bool { return i.Mac == has }) {
				t.Errorf("the pod has %s, want %s, also in the result %v", has, c.want, result.Interfaces)
			}
			table := s.vlans[6].LearnedMACs(t)
			for mac, port := range table {
				if port == table[c.want] && mac != c.want {
					t.Errorf("the switch has also seen %s from the node", mac)
				}
			}
			if table[c.want] == "" {
				t.Errorf("the switch has not seen the pod: %v", table)
			}
		})
	}
}

func TestSecondPodWithOneMACAddressOnANodeIsToldSo(t *testing.T) {
	t.Parallel()
	s, named := newSite(t, ""), [2]string{"MAC", "02:00:00:00:07:01"}
	s.join(t, s.newPod(t), "eth0", macvlanIn(t, 6, ""), answerWith("", "10.6.0.101/16"), named)
	_, err := s.tryJoin(t, s.newPod(t), "eth0", macvlanIn(t, 6, ""), answerWith("", "10.6.0.102/16"), named)
	if err == nil || !strings.Contains(err.Error(), "another interface on this node has the pod's MAC address") {
		t.Errorf("the second pod's start ends with %v", err)
	}
}

func TestPodIsARouterOnlyIfItMakesItselfOne(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		before, keys, after string
		forwards            bool
	}{
		"it has inherited forwarding":       {"", "", "", false},
		"only for new interfaces":           {"ip_forward=0 conf/default/forwarding=1", "", "", false},
		"it turns forwarding on":            {"", "", "ip_forward=1", true},
		"its runtime has turned it on":      {"", `,"keepForwarding":true`, "", true},
		"its node refuses ICMP's redirects": {"conf/all/accept_redirects=0", "", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, "")
			p := s.newPod(t)
			set := func(pairs string) {
				for pair := range strings.FieldsSeq(pairs) {
					file, value, _ := strings.Cut(pair, "=")
					p.Set(t, value, "ipv4/"+file)
				}
			}
			set(c.before)
			p.Set(t, "1", "ipv6/conf/all/forwarding")
			redirects := p.Get(t, "ipv4/conf/all/accept_redirects")
			p.overlayOf(t, 5, nets{netip.MustParsePrefix("10.244.1.0/24")})
			s.join(t, p, "net1", macvlanIn(t, 6, ""), answerWith(c.keys, "10.6.0.101/16"))
			if now := p.Get(t, "ipv4/conf/all/accept_redirects"); now != redirects {
				t.Errorf("accept_redirects was %s, and is %s", redirects, now)
			}
			if got, isKept := p.Get(t, "ipv6/conf/net1/forwarding"), c.keys != ""; (got == "1") != isKept {
				t.Errorf("the forwarding of IPv6 is %s", got)
			}
			set(c.after)
			inCluster := netip.MustParsePrefix("10.1.0.11/16")
			serve(t, s.Namespace, inCluster)
			s.Run(t, "ip", "route", "add", "10.6.0.1", "via", "10.244.1.5")
			s.router.Run(t, "ip", "route", "add", inCluster.Addr().String(), "via", "10.6.0.101")
			if _, err := s.router.Ask(t, "tcp", netip.Addr{}, on(inCluster.Addr())); (err == nil) != c.forwards {
				t.Errorf("a connection from the LAN through the pod ends with %v", err)
			}
		})
	}
}
