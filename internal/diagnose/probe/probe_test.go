//go:build linux

package probe

import (
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

func TestProbeFindsWhatAnswersAndTheLargestPacket(t *testing.T) {
	for _, network := range [][3]string{{"10.73.0.2/24", "10.73.0.1/24", "10.73.0.9"}, {"fd00:73::2/64", "fd00:73::1/64", "fd00:73::9"}} {
		own, other, absent := netip.MustParsePrefix(network[0]), netip.MustParsePrefix(network[1]), netip.MustParseAddr(network[2])
		lan := nettest.NewSwitch(t)
		pod, _ := lan.Host(t, own)
		far, _ := lan.Host(t, other)
		pod.Set(t, "0 0", "ipv4/ping_group_range")
		var server *Server
		far.Do(t, func() (err error) {
			server, err = Listen(t.Context(), "token", []netip.Addr{other.Addr()})
			return err
		})
		var serving sync.WaitGroup
		t.Cleanup(serving.Wait)
		serving.Go(func() {
			if err := server.Serve(t.Context()); err != nil {
				t.Error(err)
			}
		})
		source := own.Addr()
		check := func(what, token string, to netip.Addr, isGateway bool, want Path) {
			t.Helper()
			plan, got := Plan{Token: token, MTU: 1500, Patience: time.Minute}, Path{}
			if !want.Answers {
				plan.Patience = 3 * resendInterval
			}
			if want.Answers && !isGateway {
				want.SeenAs = source
			}
			pod.Do(t, func() error {
				got = probePath(t.Context(), &plan, Target{From: own.Addr(), To: to, IsGateway: isGateway})
				return nil
			})
			if got.Target, got.After = (Target{}), 0; got != want {
				t.Errorf("%s at %s: %+v, want %+v", what, to, got, want)
			}
		}
		whole, cut := Path{Resolves: true, Answers: true, Largest: 1500}, Path{Resolves: true, Answers: true, Largest: 1400}
		check("a gateway", "token", other.Addr(), true, whole)
		check("a pod", "token", other.Addr(), false, whole)
		if own.Addr().Is6() {
			far.Run(t, "ip", "address", "add", "fe80::1/64", "dev", "eth0", "nodad")
			check("a link-local gateway", "token", netip.MustParseAddr("fe80::1%eth0"), true, whole)
		}
		source = absent.Next()
		pod.Run(t, "ip", "address", "add", netip.PrefixFrom(source, own.Bits()).String(), "dev", "eth0", "nodad")
		pod.Run(t, "ip", "route", "add", other.Addr().String(), "dev", "eth0", "src", source.String())
		check("a pod, from another source", "token", other.Addr(), false, whole)
		check("a pod of another trial", "other", other.Addr(), false, Path{Resolves: true})
		check("no host", "token", absent, true, Path{})
		far.Run(t, "ip", "link", "set", "eth0", "mtu", "1400")
		check("a pod with a small MTU", "token", other.Addr(), false, cut)
		far.Run(t, "ip", "link", "set", "eth0", "mtu", "1396") // A veth receives four bytes more, for a VLAN's tag.
		check("a gateway with a small MTU", "token", other.Addr(), true, cut)
		far.Set(t, "1", "ipv4/icmp_echo_ignore_all", "ipv6/icmp/echo_ignore_all")
		check("a gateway that ignores pings", "token", other.Addr(), true, Path{Resolves: true})
		pod.Set(t, "1 0", "ipv4/ping_group_range")
		check("a gateway, without the right to ping", "other", other.Addr(), true, Path{Resolves: true})
	}
}
