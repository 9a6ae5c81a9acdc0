package ifacer

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/internal/testing/linktest"
)

// randomNetwork returns a configuration with some of the links, and the names of all links that it may change.
func randomNetwork(random *rand.Rand, names []string) (conf string, own []string) {
	random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	own = slices.Clone(names[:1+random.IntN(3)])
	conf = `"interfaces":["` + strings.Join(own, `","`) + `"]`
	master := own[0]
	if len(own) > 1 {
		master = []string{"bond0", "bond0", "lan", "wire1"}[random.IntN(4)]
		options := []string{"", "", "", "", "miimon=50", "primary=" + own[1], "lacp_rate=fast", "updelay=150", "fail_over_mac=active"}
		conf += fmt.Sprintf(`,"bond":{"name":%q,"mode":%d,"options":%q}`, master, random.IntN(7), options[random.IntN(len(options))])
		own = append(own, master)
	}
	if id := []int{0, 7, 120}[random.IntN(3)]; id > 0 {
		conf, master = fmt.Sprintf(`%s,"vlanID":%d`, conf, id), vlanName(master, id)
		own = append(own, master)
	}
	kind, mtu := []string{"macvlan", "ipvlan"}[random.IntN(2)], []int{0, 0, 0, 1500}[random.IntN(4)]
	return fmt.Sprintf(`{%s,"mainPlugin":{"type":%q,"master":%q,"mtu":%d}}`, conf, kind, master, mtu), linktest.WithMembers(own)
}

func TestRandomNetworksHarmNoLinkOfRandomNodes(t *testing.T) {
	_, n := newNode(t)
	needs(t, n, "vlan", "bond")
	outcomes := map[string]int{}
	for seed := range uint64(24) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			random, node, pod := rand.New(rand.NewPCG(seed, 0)), linktest.NewNamespace(t), linktest.NewNamespace(t)
			links, names := linktest.RandomLinks(random, pod)
			linktest.IP(t, node, links)
			n, before := look(t, node), linktest.State(t, node)
			for range 5 {
				conf, own := randomNetwork(random, names)
				err := parsed(t, conf).ensureInterfaces(n)
				after := linktest.State(t, node)
				want, got := before, after
				switch {
				case err == nil:
					outcomes["succeeded"]++
					// The network's own links change, but keep their addresses and routes. A member of a bond needs no
					// link-local address.
					isOwnSetting := func(line string) bool {
						isLinkOrSysctl := strings.HasPrefix(line, "link ") || strings.HasPrefix(line, "sysctl ")
						isSetting := isLinkOrSysctl || strings.Contains(line, " fe80:")
						return isSetting && slices.Contains(own, strings.Fields(line)[1])
					}
					want, got = slices.DeleteFunc(slices.Clone(before), isOwnSetting), slices.DeleteFunc(slices.Clone(after), isOwnSetting)
					for _, nic := range own {
						if strings.Contains(conf, `"bond"`) && strings.Contains(links, "link add link "+nic+" name in") {
							t.Errorf("%s has taken %s from a pod", conf, nic)
						}
					}
				case strings.HasPrefix(err.Error(), "cannot "):
					outcomes["failed in the kernel"]++
				default:
					outcomes["were refused"]++
				}
				if diff := cmp.Diff(want, got); diff != "" {
					t.Fatalf("on a node with %s\n%s ends with %v, and has changed (-before +after):\n%s", links, conf, err, diff)
				}
				before = after
			}
		})
	}
	t.Log(outcomes)
	if len(outcomes) < 3 {
		t.Errorf("the ADDs %v, want some that succeed, some that are refused and some that fail in the kernel", outcomes)
	}
}

func TestSpareNICMayHaveWhatRoutersGiveIt(t *testing.T) {
	const fromRouter = "link set e1 up; addr add 2001:db8::5/64 dev e1 nodad valid_lft 600 preferred_lft 600; route add default via fe80::1 dev e1 proto ra; route add 169.254.0.0/16 dev e1;"
	for name, c := range map[string]struct{ links, message string }{
		"beside another way out":  {fromRouter + "link set e3 up; addr add 10.6.0.5/16 dev e3; route add default via 10.6.0.1", ""},
		"as the only way out":     {fromRouter, "e1 has the route to ::/0 of this node"},
		"but no address of DHCP":  {"addr add 2001:db8::5/128 dev e1 nodad valid_lft 600 preferred_lft 600", "e1 has the address 2001:db8::5/128"},
		"but no route of a table": {"link set e2 up; route add 10.9.0.0/24 dev e2 table 9", "e2 has the route to 10.9.0.0/24"},
	} {
		t.Run(name, func(t *testing.T) {
			node, n := newNode(t)
			linktest.IP(t, node, c.links)
			if _, err := parsed(t, bondedOnly).inspectNode(n); c.message == "" {
				must(t, err)
			} else {
				refused(t, err, c.message, "create the bond on the nodes yourself")
			}
		})
	}
}

// The node's list of links does not show the pod's interface.
func TestBondTakesNoNICThatCarriesAPod(t *testing.T) {
	node, n := newNode(t)
	node.Up(t, "e2")
	node.Macvlan(t, "e2", linktest.NewNamespace(t), "net1", netip.MustParsePrefix("10.6.0.101/16"))
	refused(t, parsed(t, bondedOnly).ensureInterfaces(n), "e2 carries the macvlan interface net1 of the pod with the address 10.6.0.101", "create the bond on the nodes yourself")
}

// Earlier releases created bonds without a monitor, and left IPv6 on their links as the kernel sets it.
func TestExistingLinksAreUsedAsTheyAre(t *testing.T) {
	node, n := newNode(t)
	needs(t, n, "vlan", "bond")
	linktest.IP(t, node, "link add bond0 type bond mode 1 miimon 0 xmit_hash_policy layer3+4; link set e1 master bond0; link set e2 master bond0; link set bond0 up;"+
		"link add link bond0 name bond0.100 up type vlan id 100; addr add 10.6.0.5/16 dev bond0.100")
	before := linktest.State(t, node)
	conf := parsed(t, `{"interfaces":["e1","e2"],"vlanID":100,"bond":{"name":"bond0","mode":1,"options":"xmit_hash_policy=layer3+4"}}`)
	must(t, conf.ensureInterfaces(n))
	must(t, conf.checkNodeInterfacesMatch(n))
	if diff := cmp.Diff(before, linktest.State(t, node)); diff != "" {
		t.Errorf("the node has changed (-before +after):\n%s", diff)
	}
}

func TestNewBondMonitorsItsCablesUnlessTheOptionsChoose(t *testing.T) {
	for options, want := range map[string]int{"": 100, "updelay=200": 100, "miimon=30": 30, "miimon=0": 0, "arp_interval=500;arp_ip_target=10.6.0.1": 0, "arp_validate=all": 0} {
		_, n := newNode(t)
		needs(t, n, "bond")
		must(t, parsed(t, bonded("1", options)).ensureInterfaces(n))
		if got := n.link(t, "bond0").(*netlink.Bond).Miimon; got != want {
			t.Errorf("with the options %q, miimon is %d, want %d", options, got, want)
		}
	}
}
