// Package nettest builds networks for tests: network namespaces on private Ethernet segments, which are
// removed when the test ends. It does not touch the host's own network. It needs root.
package nettest

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"testing"

	"github.com/vishvananda/netlink"
	"go4.org/netipx"
	"golang.org/x/sys/unix"
)

// Namespace is a network namespace. It lasts until the test ends.
type Namespace struct {
	// Path is the file by which other processes open the namespace.
	Path  string
	calls chan func()
}

// New creates a network namespace and sets its loopback interface up. Without root, or in short mode, it
// skips the test.
func New(t testing.TB) *Namespace {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("network namespaces need root")
	}
	if testing.Short() {
		t.Skip("short mode leaves network namespaces out")
	}
	return Require(t)
}

// Require is [New] for a test that is never skipped.
func Require(t testing.TB) *Namespace {
	t.Helper()
	n := &Namespace{calls: make(chan func())}
	made := make(chan error)
	go func() {
		// The thread stays locked to the new namespace, and ends with this goroutine.
		runtime.LockOSThread()
		err := unix.Unshare(unix.CLONE_NEWNET)
		n.Path = fmt.Sprintf("/proc/%d/task/%d/ns/net", os.Getpid(), unix.Gettid())
		made <- err
		for f := range n.calls {
			f()
		}
	}()
	t.Cleanup(func() { close(n.calls) })
	if err := <-made; err != nil {
		t.Fatal(err)
	}
	n.Do(t, func() error {
		lo, err := netlink.LinkByName("lo")
		if err != nil {
			return err
		}
		return netlink.LinkSetUp(lo)
	})
	return n
}

// Do runs f on the namespace's own thread, and fails the test if f returns an error. f must not end its
// goroutine, as t.Fatal does.
func (n *Namespace) Do(t testing.TB, f func() error) {
	t.Helper()
	failed := make(chan error)
	n.calls <- func() { failed <- f() }
	if err := <-failed; err != nil {
		t.Fatal(err)
	}
}

// Switch is an Ethernet segment.
type Switch struct {
	namespace *Namespace
	ports     int
}

// NewSwitch creates an Ethernet segment without hosts.
func NewSwitch(t testing.TB) *Switch {
	t.Helper()
	s := &Switch{namespace: New(t)}
	s.namespace.Do(t, func() error {
		bridge := &netlink.Bridge{LinkAttrs: linkAttrs("br")}
		if err := netlink.LinkAdd(bridge); err != nil {
			return fmt.Errorf("make a bridge: %w", err)
		}
		return netlink.LinkSetUp(bridge)
	})
	return s
}

func linkAttrs(name string) netlink.LinkAttrs {
	a := netlink.NewLinkAttrs()
	a.Name = name
	return a
}

// Plug connects a namespace to the switch through a new interface, which is down and has no addresses. It
// returns the interface's MAC address.
func (s *Switch) Plug(t testing.TB, n *Namespace, ifname string) (mac net.HardwareAddr) {
	t.Helper()
	s.ports++
	port := fmt.Sprintf("port%d", s.ports)
	into, err := os.Open(n.Path)
	if err != nil {
		t.Fatal(err)
	}
	defer into.Close()
	s.namespace.Do(t, func() error {
		veth := &netlink.Veth{LinkAttrs: linkAttrs(port), PeerName: ifname, PeerNamespace: netlink.NsFd(into.Fd())}
		if err := netlink.LinkAdd(veth); err != nil {
			return fmt.Errorf("make %s: %w", port, err)
		}
		bridge, err := netlink.LinkByName("br")
		if err != nil {
			return err
		}
		if err := netlink.LinkSetMaster(veth, bridge); err != nil {
			return err
		}
		return netlink.LinkSetUp(veth)
	})
	n.Do(t, func() error {
		link, err := netlink.LinkByName(ifname)
		if err == nil {
			mac = link.Attrs().HardwareAddr
		}
		return err
	})
	return mac
}

// Cut simulates a pulled cable: the interface that was last plugged into the switch loses its carrier.
func (s *Switch) Cut(t testing.TB) {
	t.Helper()
	s.namespace.Do(t, func() error {
		port, err := netlink.LinkByName(fmt.Sprintf("port%d", s.ports))
		if err != nil {
			return err
		}
		return netlink.LinkSetDown(port)
	})
}

// Up sets an interface up and adds addresses to it. They are usable at once, because duplicate address
// detection is off.
func (n *Namespace) Up(t testing.TB, ifname string, addrs ...netip.Prefix) {
	t.Helper()
	n.Do(t, func() error {
		link, err := netlink.LinkByName(ifname)
		if err != nil {
			return err
		}
		// A router forwards nothing until its link-local address is usable.
		if err := os.WriteFile("/proc/sys/net/ipv6/conf/"+ifname+"/accept_dad", []byte("0"), 0); err != nil {
			return err
		}
		if err := netlink.LinkSetUp(link); err != nil {
			return err
		}
		for _, addr := range addrs {
			a := &netlink.Addr{IPNet: netipx.PrefixIPNet(addr)}
			if addr.Addr().Is6() {
				a.Flags = unix.IFA_F_NODAD
			}
			if err := netlink.AddrAdd(link, a); err != nil {
				return fmt.Errorf("give %s %s: %w", ifname, addr, err)
			}
		}
		return nil
	})
}

// Host creates a namespace on the segment with the addresses on eth0, and returns it with its MAC address.
func (s *Switch) Host(t testing.TB, addrs ...netip.Prefix) (*Namespace, net.HardwareAddr) {
	t.Helper()
	n := New(t)
	mac := s.Plug(t, n, "eth0")
	n.Up(t, "eth0", addrs...)
	return n, mac
}
