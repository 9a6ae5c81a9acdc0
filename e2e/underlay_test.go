//go:build e2e

package e2e

import (
	"encoding/json"
	"net"
	"net/netip"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// Each scenario has an underlay like a real LAN. A router advertises a prefix, a foreign host has an address of each
// roomy pool, and the scenario ends with a look at the switch.

const (
	advertisedPrefix = "fd00:6:ffff::/64"
	// minRoomyPool is the size from which a scenario can spare an address of its pool.
	minRoomyPool = 9
)

// underlay is the part of the LAN that is not the cluster's.
type underlay struct {
	// router runs radvd as fe80::1, and is also the foreign host.
	router  *wiredHost
	foreign []netip.Addr
	// hasOlderPods is set if an earlier release has started pods, which form addresses on eth0.
	hasOlderPods bool
}

func (s *scenario) startRouter() {
	s.Helper()
	prefix := netip.MustParsePrefix(advertisedPrefix)
	s.router = s.wiredHost("10.6.255.254")
	s.router.Run(s.T, "ip", "address", "flush", "dev", "eth0", "scope", "link")
	s.router.Up(s.T, "eth0", netip.MustParsePrefix("fe80::1/64"), netip.PrefixFrom(prefix.Addr().Next(), prefix.Bits()))
	s.router.Advertise(s.T, "eth0", nettest.Advertisement{Prefix: prefix})
}

// occupyFirstAddress gives the foreign host the first address of a roomy pool.
func (s *scenario) occupyFirstAddress(spec *v2beta1.IPPoolSpec) {
	s.Helper()
	addrs, err := spec.Addresses()
	if err != nil || v2beta1.Count(addrs) < minRoomyPool {
		return
	}
	first := addrs.Ranges()[0].From()
	s.router.Up(s.T, "eth0", netip.PrefixFrom(first, 16))
	s.foreign = append(s.foreign, first)
}

// wiredLink is an interface in the output of `ip -json address`.
type wiredLink struct {
	Name   string `json:"ifname"`
	Index  int    `json:"ifindex"`
	Parent int    `json:"link_index"`
	MAC    string `json:"address"`
	Addrs  []struct {
		Local   netip.Addr
		Dynamic bool
	} `json:"addr_info"`
}

// linksOnUnderlay returns a node's NIC, and the macvlan interfaces that are up on it in its pods.
func (s *scenario) linksOnUnderlay(node string) (nic wiredLink, inPods []wiredLink) {
	s.Helper()
	printed, err := s.cluster.OnNode(s.ctx, node, `ip -json address show ens192
for path in /var/run/netns/*; do nsenter --net="$path" ip -json address show up type macvlan 2>/dev/null || true; done`)
	s.must(err)
	var all []wiredLink
	for lists := json.NewDecoder(strings.NewReader(printed)); lists.More(); {
		var list []wiredLink
		s.must(lists.Decode(&list))
		all = append(all, list...)
	}
	return all[0], slices.DeleteFunc(slices.Clone(all[1:]), func(l wiredLink) bool { return l.Parent != all[0].Index })
}

// switchTable returns the MAC addresses that the host's bridges have learned, with the index of their ports.
func (s *scenario) switchTable() map[string]int {
	s.Helper()
	entries, err := netlink.NeighList(0, unix.AF_BRIDGE)
	s.must(err)
	table := map[string]int{}
	for _, e := range entries {
		if e.MasterIndex != 0 && e.State&netlink.NUD_PERMANENT == 0 {
			table[e.HardwareAddr.String()] = e.LinkIndex
		}
	}
	return table
}

// checkUnderlay holds each pod on the underlay against what the switch, the router and the foreign host see of it.
func (s *scenario) checkUnderlay() {
	s.Helper()
	table, nodeOf := s.switchTable(), map[string]string{}
	pods, err := s.cluster.Pods(s.ctx, s.namespace, "")
	s.must(err)
	for _, node := range s.nodes() {
		nic, links := s.linksOnUnderlay(node.Name)
		for _, l := range links {
			// Another build may have started the pods of other namespaces, such as the demo's.
			isOwn := slices.ContainsFunc(pods, func(p corev1.Pod) bool { return strings.Contains(p.Annotations[nadv1.NetworkStatusAnnot], l.MAC) })
			if other, twice := nodeOf[l.MAC]; twice {
				s.Errorf("pods on %s and %s share the MAC address %s", other, node.Name, l.MAC)
			}
			nodeOf[l.MAC] = node.Name
			if port, isKnown := table[l.MAC]; isKnown && port != nic.Parent {
				s.Errorf("a pod on %s has the MAC address %s, and the switch sends its frames to another port", node.Name, l.MAC)
			}
			mac, _ := net.ParseMAC(l.MAC)
			for _, a := range l.Addrs {
				switch b := a.Local.As16(); {
				case slices.Contains(s.foreign, a.Local):
					s.Errorf("a pod on %s has %s of the foreign host", node.Name, a.Local)
				case s.hasOlderPods || !isOwn:
				case a.Dynamic && l.Name == "eth0":
					s.Errorf("a pod on %s has formed %s on eth0", node.Name, a.Local)
				case a.Local.Is6() && a.Local.IsLinkLocalUnicast() && !slices.Equal(b[13:], mac[3:]):
					s.Errorf("a pod on %s has the MAC address %s, and its %s shows that it was up with another one", node.Name, l.MAC, a.Local)
				}
			}
		}
	}
}
