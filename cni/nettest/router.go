package nettest

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Advertisement is what a router tells the hosts of a link, besides that it is a default router.
type Advertisement struct {
	// Prefix is on the link, and hosts may form addresses in it.
	Prefix netip.Prefix
	// Routes lists networks behind the router (RFC 4191), as a border router of Thread advertises them.
	Routes []netip.Prefix
	// IsPreferred gives the router the preference high.
	IsPreferred bool
	// Seconds is the longest time between two advertisements that no host has asked for. The default is radvd's, 600.
	Seconds int
}

// Advertise runs radvd on an interface until the test ends, or until stop is called. The router then withdraws its routes.
func (n *Namespace) Advertise(t testing.TB, ifname string, a Advertisement) (stop func()) {
	t.Helper()
	program, err := exec.LookPath("radvd")
	if err != nil {
		program, err = exec.LookPath("/usr/sbin/radvd")
	}
	if err != nil {
		t.Fatal("radvd is not installed: run tools/debian-packages")
	}
	var conf strings.Builder
	fmt.Fprintf(&conf, "interface %s { AdvSendAdvert on; AdvDefaultLifetime 1800;\n", ifname)
	if a.Seconds > 0 {
		fmt.Fprintf(&conf, "MinRtrAdvInterval 3; MaxRtrAdvInterval %d;\n", a.Seconds)
	}
	if a.IsPreferred {
		conf.WriteString("AdvDefaultPreference high;\n")
	}
	fmt.Fprintf(&conf, "prefix %s {};\n", a.Prefix)
	for _, to := range a.Routes {
		fmt.Fprintf(&conf, "route %s { AdvRouteLifetime 1800; };\n", to)
	}
	file := filepath.Join(t.TempDir(), "radvd.conf")
	if err := os.WriteFile(file, []byte(conf.String()+"};\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.Set(t, "1", "ipv6/conf/all/forwarding")
	radvd := exec.Command(program, "--nodaemon", "--logmethod", "stderr", "--config", file, "--pidfile", file+".pid")
	var log strings.Builder
	radvd.Stderr, radvd.SysProcAttr = &log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	n.Do(t, radvd.Start)
	stop = sync.OnceFunc(func() {
		err := errors.Join(radvd.Process.Signal(syscall.SIGTERM), radvd.Wait())
		if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.Exited()) { // The signal may precede its handler.
			t.Errorf("radvd: %v\n%s", err, &log)
		}
	})
	t.Cleanup(stop)
	return stop
}

// LearnedMACs returns the MAC addresses from which the bridges of the namespace have received frames, with their ports.
func (n *Namespace) LearnedMACs(t testing.TB) map[string]string {
	t.Helper()
	ports := map[string]string{}
	n.Do(t, func() error {
		entries, err := netlink.NeighList(0, unix.AF_BRIDGE)
		for _, e := range entries {
			if e.MasterIndex == 0 || e.State&(netlink.NUD_PERMANENT|netlink.NUD_NOARP) != 0 {
				continue
			}
			if port, err := netlink.LinkByIndex(e.LinkIndex); err == nil {
				ports[e.HardwareAddr.String()] = port.Attrs().Name
			}
		}
		return err
	})
	return ports
}

// LearnedMACs returns the switch's table of MAC addresses, with their ports.
func (s *Switch) LearnedMACs(t testing.TB) map[string]string {
	t.Helper()
	return s.namespace.LearnedMACs(t)
}

// Forwards reports whether all ports of the namespace's bridges pass frames. They may begin a second after their carrier.
func (n *Namespace) Forwards(t testing.TB) bool {
	t.Helper()
	ports := n.Run(t, "ip", "-d", "-o", "link", "show", "type", "bridge_slave")
	return strings.Count(ports, "bridge_slave state forwarding") == strings.Count(ports, "bridge_slave state")
}

// Forwards reports whether all ports of the switch pass frames.
func (s *Switch) Forwards(t testing.TB) bool {
	t.Helper()
	return s.namespace.Forwards(t)
}
