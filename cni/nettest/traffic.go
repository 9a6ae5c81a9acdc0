package nettest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
)

// Run runs a command in the namespace and returns its output without trailing newlines. If the command fails,
// so does the test.
func (n *Namespace) Run(t testing.TB, command string, args ...string) string {
	t.Helper()
	var output []byte
	n.Do(t, func() (err error) {
		output, err = exec.CommandContext(t.Context(), command, args...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%s %s: %w: %s", command, strings.Join(args, " "), err, output)
		}
		return nil
	})
	return strings.TrimRight(string(output), "\n")
}

// Set writes value to sysctl files of the namespace. The paths are relative to /proc/sys/net.
func (n *Namespace) Set(t testing.TB, value string, files ...string) {
	t.Helper()
	n.Do(t, func() error {
		for _, file := range files {
			if err := os.WriteFile(filepath.Join("/proc/sys/net", file), []byte(value), 0); err != nil {
				return err
			}
		}
		return nil
	})
}

// Get returns the value of a file below /proc/sys/net.
func (n *Namespace) Get(t testing.TB, file string) (value string) {
	t.Helper()
	n.Do(t, func() error {
		text, err := os.ReadFile(filepath.Join("/proc/sys/net", file))
		value = strings.TrimSpace(string(text))
		return err
	})
	return value
}

// Macvlan creates a macvlan interface in bridge mode on parent, an interface of n. The new interface is
// placed in the namespace named by the parameter into. There it is set up and gets addrs, as in
// [Namespace.Up].
func (n *Namespace) Macvlan(t testing.TB, parent string, into *Namespace, ifname string, addrs ...netip.Prefix) {
	t.Helper()
	target, err := os.Open(into.Path)
	if err != nil {
		t.Fatal(err)
	}
	defer target.Close()
	n.Do(t, func() error {
		on, err := netlink.LinkByName(parent)
		if err != nil {
			return err
		}
		a := linkAttrs("new") // Older kernels refuse a name that the parent's namespace has.
		a.ParentIndex, a.Namespace = on.Attrs().Index, netlink.NsFd(target.Fd())
		return netlink.LinkAdd(&netlink.Macvlan{LinkAttrs: a, Mode: netlink.MACVLAN_MODE_BRIDGE})
	})
	into.Do(t, func() error {
		link, err := netlink.LinkByName("new")
		if err != nil {
			return err
		}
		return netlink.LinkSetName(link, ifname)
	})
	into.Up(t, ifname, addrs...)
}

// Serve listens for TCP and UDP at addr, and answers each client with the client's IP address. The server
// stops when the test ends.
func (n *Namespace) Serve(t testing.TB, addr netip.AddrPort) {
	t.Helper()
	var listener net.Listener
	var conn net.PacketConn
	n.Do(t, func() (err error) {
		var config net.ListenConfig
		if listener, err = config.Listen(t.Context(), "tcp", addr.String()); err != nil {
			return err
		}
		conn, err = config.ListenPacket(t.Context(), "udp", addr.String())
		return err
	})
	var serving sync.WaitGroup
	serving.Go(func() { serveTCP(listener) })
	serving.Go(func() { serveUDP(conn) })
	t.Cleanup(func() {
		if err := errors.Join(listener.Close(), conn.Close()); err != nil {
			t.Error(err)
		}
		serving.Wait()
	})
}

func serveTCP(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		// The client may have closed the connection.
		_, _ = io.WriteString(conn, clientIP(conn.RemoteAddr()))
		_ = conn.Close()
	}
}

func serveUDP(conn net.PacketConn) {
	buffer := make([]byte, 1<<16)
	for {
		_, from, err := conn.ReadFrom(buffer)
		if err != nil {
			return
		}
		_, _ = conn.WriteTo([]byte(clientIP(from)), from)
	}
}

func clientIP(addr net.Addr) string {
	at, err := netip.ParseAddrPort(addr.String())
	if err != nil {
		return err.Error()
	}
	return at.Addr().Unmap().String()
}

// answerTimeout is how long a client waits for an answer. Between namespaces on one host, an answer comes
// within a millisecond.
const answerTimeout = 2 * time.Second

// Ask connects from the namespace to a server and returns the server's answer. network is "tcp" or "udp". If
// from is valid, it is the source address.
func (n *Namespace) Ask(t testing.TB, network string, from netip.Addr, to netip.AddrPort) (answer string, err error) {
	t.Helper()
	n.Do(t, func() error {
		answer, err = dialAndRead(t.Context(), network, from, to)
		return nil
	})
	return answer, err
}

func dialAndRead(ctx context.Context, network string, from netip.Addr, to netip.AddrPort) (string, error) {
	dialer := net.Dialer{Timeout: answerTimeout}
	if from.IsValid() {
		dialer.LocalAddr = net.Addr(net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0)))
		if network == "udp" {
			dialer.LocalAddr = net.UDPAddrFromAddrPort(netip.AddrPortFrom(from, 0))
		}
	}
	conn, err := dialer.DialContext(ctx, network, to.String())
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(answerTimeout)); err != nil {
		return "", err
	}
	if network == "udp" {
		if _, err := io.WriteString(conn, "who am I?"); err != nil {
			return "", err
		}
		buffer := make([]byte, 100)
		length, err := conn.Read(buffer)
		return string(buffer[:length]), err
	}
	text, err := io.ReadAll(conn)
	return string(text), err
}
