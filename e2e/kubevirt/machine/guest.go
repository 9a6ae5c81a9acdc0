package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"sync/atomic"
	"time"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/insomniacslk/dhcp/dhcpv4/nclient4"
	"golang.org/x/sys/unix"
)

// guest has the network cards by the names of their networks.
type guest map[string]*card

// card is a tap device of the guest. Its frames are copied to and from the tap device of one pod.
type card struct {
	MAC        string
	IPv4, IPv6 netip.Prefix
	Gateway    netip.Addr

	own *os.File
	pod atomic.Pointer[os.File]
}

// run plugs each card into its port of a pod.
func (g guest) run(ctx context.Context, pod string, ports []port) error {
	for _, p := range ports {
		var tap *os.File
		err := ns.WithNetNSPath(pod, func(ns.NetNS) (err error) {
			tap, err = openTap(p.Tap)
			return errors.Join(err, ip("link", "show", p.Tap)) // the kernel reports the carrier to the bridge
		})
		switch c := g[p.Network]; {
		case err != nil:
		case c == nil:
			g[p.Network], err = boot(ctx, p, tap)
		default:
			c.plug(tap)
			err = c.announce()
		}
		if err != nil {
			return fmt.Errorf("network %s: %w", p.Network, err)
		}
	}
	return nil
}

// boot makes a card, and configures it by DHCP.
func boot(ctx context.Context, p port, tap *os.File) (*card, error) {
	own, err := openTap(p.Network)
	if err != nil {
		return nil, err
	}
	c := &card{MAC: p.MAC, IPv6: p.IPv6, own: own}
	c.plug(tap)
	go copyFrames(own, c.pod.Load)
	// Two cards may share a subnet.
	err = os.WriteFile("/proc/sys/net/ipv4/conf/all/arp_ignore", []byte("1"), 0)
	if err := errors.Join(err, ip("link", "set", p.Network, "address", p.MAC, "up")); err != nil {
		return nil, err
	}
	client, err := nclient4.New(p.Network, nclient4.WithTimeout(time.Second), nclient4.WithRetry(5))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	lease, err := client.Request(ctx)
	if err != nil {
		return nil, err
	}
	addr, _ := netip.AddrFromSlice(lease.ACK.YourIPAddr.To4())
	bits, _ := lease.ACK.SubnetMask().Size()
	c.IPv4 = netip.PrefixFrom(addr, bits)
	for _, router := range lease.ACK.Router() {
		c.Gateway, _ = netip.AddrFromSlice(router.To4())
	}
	if c.IPv6.IsValid() {
		err = ip("address", "add", c.IPv6.String(), "dev", p.Network, "nodad")
	}
	return c, errors.Join(err, ip("address", "add", c.IPv4.String(), "dev", p.Network))
}

func (c *card) plug(tap *os.File) {
	if old := c.pod.Swap(tap); old != nil {
		defer old.Close()
	}
	go copyFrames(tap, func() *os.File { return c.own })
}

// announce sends the frame by which QEMU tells switches of a machine's new place: a RARP request (RFC 903).
func (c *card) announce() error {
	mac, err := net.ParseMAC(c.MAC)
	if err != nil {
		return err
	}
	broadcast, request, noAddress := []byte{255, 255, 255, 255, 255, 255}, []byte{0x80, 0x35, 0, 1, 8, 0, 6, 4, 0, 3}, make([]byte, 4)
	_, err = c.pod.Load().Write(slices.Concat(broadcast, mac, request, mac, noAddress, mac, noAddress))
	return err
}

// copyFrames runs until from is closed. A frame that cannot be written is lost, as on a cable.
func copyFrames(from *os.File, to func() *os.File) {
	for frame := make([]byte, 1<<16); ; {
		n, err := from.Read(frame)
		if err != nil {
			return
		}
		_, _ = to().Write(frame[:n])
	}
}

func openTap(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

func ip(args ...string) error {
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip %q: %w: %s", args, err, out)
	}
	return nil
}
