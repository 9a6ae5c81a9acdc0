// Package linktest builds nodes with random links, and describes a node's network so that tests can compare it.
package linktest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

// NewNamespace returns a namespace that may have VLAN interfaces. They are deleted before it ends: Linux 5.10 waits forever
// if namespaces that end together remove a NIC before its VLAN interface.
func NewNamespace(t testing.TB) *nettest.Namespace {
	t.Helper()
	n := nettest.New(t)
	t.Cleanup(func() {
		n.Do(t, func() error {
			links, err := netlink.LinkList()
			for _, link := range links {
				if link.Type() == "vlan" {
					_ = netlink.LinkDel(link) // It may have gone with its parent.
				}
			}
			if errors.Is(err, netlink.ErrDumpInterrupted) {
				return nil // Another namespace has just taken a link along.
			}
			return err
		})
	})
	return n
}

// Feed runs a program in a namespace, with lines of input that semicolons separate.
func Feed(t testing.TB, n *nettest.Namespace, lines string, program ...string) {
	t.Helper()
	n.Do(t, func() error {
		command := exec.CommandContext(t.Context(), program[0], program[1:]...)
		command.Stdin = strings.NewReader(strings.ReplaceAll(lines, ";", "\n") + "\n")
		if said, err := command.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %s: %w: %s", program, lines, err, said)
		}
		return nil
	})
}

// IP runs commands of the program ip, which semicolons separate.
func IP(t testing.TB, n *nettest.Namespace, commands string) {
	t.Helper()
	Feed(t, n, commands, "ip", "-batch", "-")
}

// RandomLinks returns commands for [IP] that create the NICs e1 to e4, each in a random state and with something random on
// it, and the names of links that a network may name. Interfaces of pods go to the namespace pod.
func RandomLinks(random *rand.Rand, pod *nettest.Namespace) (commands string, names []string) {
	var all []string
	for i := 1; i <= 4; i++ {
		// Each case has its commands, and the name of a further link. NIC, N and POD are replaced.
		cases := [][2]string{
			{}, {}, {}, {}, {},
			{"link set NIC up"}, {"link set NIC up"}, {"link set NIC up"},
			{"link set NIC up; addr add fe80::N/64 dev NIC nodad"},
			{"link set NIC up; addr add 10.N.0.5/24 dev NIC; route add default via 10.N.0.1 metric N"},
			{"link set NIC up; addr add fd00:N::5/64 dev NIC nodad"},
			{"link set NIC up; route add 10.N.0.0/24 dev NIC table N"},
			{"link set NIC up; link add link NIC name NIC.7 up type vlan id 7; addr add 10.N.0.5/24 dev NIC.7; route add default via 10.N.0.1 metric N"},
			{"link set NIC up; link add link NIC name inN netns POD type macvlan"},
			{"link set NIC up; link add link NIC name inN netns POD type ipvlan mode l2"},
			{"link set NIC up; link add link NIC name inN netns POD type vlan id 7"},
			{"link add brN up type bridge; link set NIC up master brN"},
			{"link add ownN type bond mode 1; link set NIC master ownN", "ownN"},
			// The kernel refuses these two links only while it adds them to a bond, or sets them up.
			{"link add link NIC name deadN type vlan id 9", "deadN"}, {"link add link NIC name deadN type vlan id 9", "deadN"},
			{"link set NIC up; link add link NIC name fixedN up type ipvlan mode l2", "fixedN"},
		}
		c, nic := cases[random.IntN(len(cases))], fmt.Sprint("e", i)
		fill := strings.NewReplacer("NIC", nic, "POD", pod.Path, "N", fmt.Sprint(i))
		all = append(all, fmt.Sprintf("link add %s mtu %d type veth peer wire%d; link set wire%[3]d up", nic, []int{1400, 1500, 9000}[random.IntN(3)], i), fill.Replace(c[0]))
		if c[1] != "" {
			nic = fill.Replace(c[1])
		}
		names = append(names, nic)
	}
	if random.IntN(6) == 0 {
		all = append(all, "link add bond0 type bond") // The driver creates such a bond when it is loaded.
	}
	return strings.Join(all, ";"), names
}

// WithMembers returns the names of links, and of the NICs in those bonds of [RandomLinks] that are among them. A bond
// passes changes of its MTU and MAC address on to its members.
func WithMembers(names []string) []string {
	for _, name := range names {
		if number, isBond := strings.CutPrefix(name, "own"); isBond {
			names = append(names, "e"+number)
		}
	}
	return names
}

// State returns a sorted line for each link, address, route, rule and sysctl of a namespace. A line begins with its kind
// and the link's name, as in "address e1 ". The kernel's own IPv6 link-local addresses and routes are left out, because
// they follow a link's carrier late.
func State(t testing.TB, n *nettest.Namespace) (lines []string) {
	t.Helper()
	n.Do(t, func() error {
		links, err := netlink.LinkList()
		if err != nil {
			return err
		}
		names := map[int]string{}
		for _, link := range links {
			names[link.Attrs().Index] = link.Attrs().Name
		}
		lines = describeLinks(links, names)
		for _, describe := range []func(map[int]string) ([]string, error){describeAddresses, describeRoutes, describeSysctls} {
			more, err := describe(names)
			if err != nil {
				return err
			}
			lines = append(lines, more...)
		}
		return nil
	})
	slices.Sort(lines)
	return lines
}

// Without returns the lines of a state that are not about one of the links.
func Without(lines []string, links ...string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(links, strings.Fields(line)[1]) })
}

func describeLinks(links []netlink.Link, names map[int]string) (lines []string) {
	for _, link := range links {
		a := link.Attrs()
		mac := a.HardwareAddr
		if !slices.ContainsFunc(links, func(l netlink.Link) bool { return l.Attrs().MasterIndex == a.Index }) && link.Type() == "bond" {
			mac = nil // An empty bond has a random address.
		}
		lines = append(lines, fmt.Sprintf("link %s index %d type %s up %t master %q mtu %d mac %s promiscuity %d",
			a.Name, a.Index, link.Type(), a.Flags&net.FlagUp != 0, names[a.MasterIndex], a.MTU, mac, a.Promisc))
	}
	return lines
}

func describeAddresses(names map[int]string) (lines []string, err error) {
	addrs, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	for _, a := range addrs {
		if isFromMAC := len(a.IP) == net.IPv6len && a.IP[11] == 0xff && a.IP[12] == 0xfe; !isFromMAC {
			lines = append(lines, fmt.Sprintf("address %s %s", names[a.LinkIndex], a.IPNet))
		}
	}
	return lines, err
}

func describeRoutes(names map[int]string) (lines []string, err error) {
	routes, err := netlink.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{}, netlink.RT_FILTER_TABLE)
	if err != nil {
		return nil, err
	}
	for _, r := range routes {
		if r.Dst != nil && !r.Dst.IP.IsLinkLocalUnicast() && !r.Dst.IP.IsMulticast() && r.Table != unix.RT_TABLE_LOCAL {
			lines = append(lines, fmt.Sprintf("route %s to %s via %s table %d metric %d", names[r.LinkIndex], r.Dst, r.Gw, r.Table, r.Priority))
		}
	}
	rules, err := netlink.RuleList(netlink.FAMILY_ALL)
	for _, r := range rules {
		lines = append(lines, fmt.Sprintf("rule - family %d %s", r.Family, r))
	}
	return lines, err
}

// describeSysctls takes the settings of links from netlink, which costs far less than a hundred files for each link.
func describeSysctls(names map[int]string) (lines []string, err error) {
	files, _ := filepath.Glob("/proc/sys/net/ipv[46]/conf/all/*") // The pattern is valid.
	for _, file := range files {
		if value, err := os.ReadFile(file); err == nil { // A secret that is not set cannot be read.
			lines = append(lines, fmt.Sprintf("sysctl all %s %q", file, value))
		}
	}
	request := nl.NewNetlinkRequest(unix.RTM_GETLINK, unix.NLM_F_DUMP)
	request.AddData(nl.NewIfInfomsg(unix.AF_UNSPEC))
	messages, err := request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWLINK)
	for _, message := range messages {
		header := nl.DeserializeIfInfomsg(message)
		families := attribute(message[header.Len():], unix.IFLA_AF_SPEC)
		four, six := attribute(families, unix.AF_INET), attribute(families, unix.AF_INET6)
		lines = append(lines, fmt.Sprintf("sysctl %s ipv4 %x ipv6 %x", names[int(header.Index)], attribute(four, unix.IFLA_INET_CONF), attribute(six, unix.IFLA_INET6_CONF)))
	}
	return lines, err
}

// attribute returns the value of one of several netlink attributes, or nil.
func attribute(attributes []byte, kind uint16) []byte {
	all, _ := nl.ParseRouteAttr(attributes)
	for _, a := range all {
		if a.Attr.Type&nl.NLA_TYPE_MASK == kind {
			return a.Value
		}
	}
	return nil
}
