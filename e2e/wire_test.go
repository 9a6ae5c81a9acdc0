//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mdlayher/arp"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

// wiredHost is a machine on the underlay that is no part of the cluster. It sees who answers on the wire.
type wiredHost struct {
	*nettest.Namespace
	s   *scenario
	mac string
}

// wiredHost plugs a host with an address of 10.6.0.0/16 into the underlay, until the scenario ends.
func (s *scenario) wiredHost(addr string) *wiredHost {
	s.Helper()
	h, b := &wiredHost{Namespace: nettest.Require(s.T), s: s}, netip.MustParseAddr(addr).As4()
	port := fmt.Sprintf("hf-%d-%d", b[2], b[3])
	s.shell(`bridge=br-$(docker network inspect --format '{{.Id}}' holdfast-underlay | head -c 12)
ip link add "$1" up master "$bridge" type veth peer eth0 netns "$2"`, port, h.Path)
	s.Cleanup(func() { s.shell(`ip link del "$1"`, port) })
	h.Up(s.T, "eth0", netip.PrefixFrom(netip.AddrFrom4(b), 16))
	h.mac = strings.Fields(h.Run(s.T, "ip", "-brief", "link", "show", "eth0"))[2]
	return h
}

// countHolders asks for an address five times a second. The result ends that, and returns for how long more than one
// MAC address has answered.
func (h *wiredHost) countHolders(addr netip.Addr) (stop func() time.Duration) {
	h.s.Helper()
	const period = 200 * time.Millisecond
	var client *arp.Client
	h.Do(h.s.T, func() error {
		eth0, err := net.InterfaceByName("eth0")
		if err == nil {
			client, err = arp.Dial(eth0)
		}
		return err
	})
	ctx, cancel := context.WithCancel(h.s.ctx)
	var asking sync.WaitGroup
	var doubled, answered time.Duration
	asking.Go(func() {
		defer client.Close()
		for ctx.Err() == nil {
			macs := map[string]bool{}
			for err := errors.Join(client.SetDeadline(time.Now().Add(period)), client.Request(addr)); err == nil; {
				var p *arp.Packet
				if p, _, err = client.Read(); err == nil && p.Operation == arp.OperationReply && p.SenderIP == addr {
					macs[p.SenderHardwareAddr.String()] = true
				}
			}
			if len(macs) > 0 {
				answered += period
			}
			if len(macs) > 1 {
				doubled += period
			}
		}
	})
	h.s.Cleanup(func() { cancel(); asking.Wait() })
	return func() time.Duration {
		h.s.Helper()
		cancel()
		if asking.Wait(); answered == 0 {
			h.s.Errorf("nobody has answered for %s, so nothing was measured", addr)
		}
		return doubled
	}
}

// believes waits until the host sends the packets for an address to a MAC address, and they are answered.
func (h *wiredHost) believes(addr netip.Addr, mac string, within time.Duration) {
	h.s.Helper()
	h.s.await(within, fmt.Sprintf("a client reaches %s at %s", addr, mac), func(ctx context.Context) error {
		if _, err := h.Ask(h.s.T, "tcp", netip.Addr{}, netip.AddrPortFrom(addr, 9)); err == nil || !strings.Contains(err.Error(), "refused") {
			return fmt.Errorf("a connection to a closed port ends with %v", err)
		}
		if entry := h.Run(h.s.T, "ip", "neighbour", "show", addr.String()); !slices.Contains(strings.Fields(entry), mac) {
			return fmt.Errorf("its cache has %s", entry)
		}
		return nil
	})
}

// macOf returns the MAC address of a pod's eth0.
func (s *scenario) macOf(pod *corev1.Pod) string {
	s.Helper()
	mac, err := s.cluster.Kubectl(s.ctx, "", "--namespace", pod.Namespace, "exec", pod.Name, "--", "cat", "/sys/class/net/eth0/address")
	s.must(err)
	return strings.TrimSpace(mac)
}
