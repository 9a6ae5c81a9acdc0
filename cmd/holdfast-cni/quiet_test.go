package main

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

// onBridge runs the ADD of the plugin holdfast-quiet for a pod that has its interface net1 on a switch.
func onBridge(t *testing.T, lan *nettest.Switch, machine bool, top string) (*nettest.Namespace, outcome) {
	t.Helper()
	pod := nettest.New(t)
	lan.Plug(t, pod, "net1")
	pod.Set(t, "1", "ipv4/conf/all/arp_notify")
	agent := newAgent(t, 200, fmt.Sprintf(`{"machine": %t,
		"addresses": [{"prefix": "10.6.120.15/24", "gateway": "10.6.120.1"}, {"prefix": "fd06::15/64", "gateway": "fd06::1"}],
		"routes": [{"destination": "0.0.0.0/0", "gateway": "10.6.120.1"}, {"destination": "::/0", "gateway": "fd06::1"}]}`, machine))
	top += fmt.Sprintf(`,"prevResult": {"cniVersion": "1.0.0", "interfaces": [{"name": "br120"}, {"name": "net1", "sandbox": %q}]}`, pod.Path)
	got := runPlugin(t, "holdfast-quiet", network("1.0.0", agent.socket, top, ""), environment("ADD", "CNI_IFNAME=net1", "CNI_NETNS="+pod.Path)...)
	mustSucceed(t, got)
	return pod, got
}

func attributes(t *testing.T, n *nettest.Namespace, ifname string) (attrs *netlink.LinkAttrs) {
	t.Helper()
	n.Do(t, func() error {
		link, err := netlink.LinkByName(ifname)
		if err == nil {
			attrs = link.Attrs()
		}
		return err
	})
	return attrs
}

func TestInterfaceOfAVirtualMachineHasItsRoutesAndSendsNothing(t *testing.T) {
	t.Parallel()
	lan := nettest.NewSwitch(t)
	router, _ := lan.Host(t, prefixes("10.6.120.1/24", "fd06::1/64")...)
	pod, _ := onBridge(t, lan, true, "")
	mustRoute(t, pod, "192.0.2.1", "via 10.6.120.1 dev net1")
	mustRoute(t, pod, "2001:db8::1", "via fd06::1 dev net1")
	for _, addr := range []string{"10.6.120.15", "fd06::15"} {
		// First the router asks for the address. Then it knows the machine, and the switch floods its frames.
		for range 2 {
			if answer, err := router.Ask(t, "udp", netip.Addr{}, on(netip.MustParseAddr(addr))); err == nil {
				t.Errorf("%s answers: %s", addr, answer)
			}
			router.Run(t, "ip", "neighbour", "replace", addr, "lladdr", "0a:48:0a:06:78:0f", "dev", "eth0")
		}
	}
	if frames := attributes(t, pod, "net1").Statistics; frames.TxPackets > 0 || frames.RxPackets < 4 {
		t.Errorf("the interface has received %d frames and sent %d, want it to receive and send none", frames.RxPackets, frames.TxPackets)
	}
}

func TestVirtualMachineHasOneHardwareAddressInEachOfItsPods(t *testing.T) {
	t.Parallel()
	for want, top := range map[string]string{"0a:48:0a:06:78:0f": "", "00:50:56:01:02:03": `,"runtimeConfig": {"mac": "00:50:56:01:02:03"}`} {
		pod, result := onBridge(t, nettest.NewSwitch(t), true, top)
		if got := attributes(t, pod, "net1").HardwareAddr.String(); got != want || !strings.Contains(result.Stdout, want) {
			t.Errorf("the interface has %s, want %s, also in the result %s", got, want, result.Stdout)
		}
	}
}

func TestPodOnABridgeIsReached(t *testing.T) {
	t.Parallel()
	lan := nettest.NewSwitch(t)
	router, _ := lan.Host(t, prefixes("10.6.120.1/24", "fd06::1/64")...)
	pod, _ := onBridge(t, lan, false, "")
	for _, own := range prefixes("10.6.120.15/24", "fd06::15/64") {
		serve(t, pod, own)
		mustReach(t, "the pod", router, on(own.Addr()))
	}
}

func TestQuietPluginWithoutAnInterfaceAsksForNoAddress(t *testing.T) {
	t.Parallel()
	agent := newAgent(t, 200, "{}")
	got := cniError(t, runPlugin(t, "holdfast-quiet", network("1.0.0", agent.socket, "", ""), environment("ADD")...))
	if !strings.Contains(got.Details, "behind bridge") {
		t.Errorf("the plugin says %+v", got)
	}
	agent.mustHaveBeenAsked(t, []call{}...)
}
