package agent

import (
	"fmt"
	"net"
	"net/netip"
	"testing"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func TestAddressesOfTheNodeThatAPoolHasAreKeptFromPods(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "has-addresses")
	var mine netip.Addr
	all, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, addr := range all {
		if network, ok := addr.(*net.IPNet); ok {
			if ip, ok := netipx.FromStdIP(network.IP); ok && ip.Is4() && ip.IsGlobalUnicast() {
				mine = ip
			}
		}
	}
	if !mine.IsValid() {
		t.Skip("this machine has no address")
	}
	subnet := netip.PrefixFrom(mine, 24).Masked()
	s.pool(t, a, "has-the-node", v2beta1.IPPoolSpec{Subnet: subnet.String(), IPs: v2beta1.Ranges{fmt.Sprintf("%s-%s", subnet.Addr().Next(), netipx.PrefixLastIP(subnet).Prev())}})
	own, err := a.nodeAddressesInPools()
	if err != nil || own[mine] == "" {
		t.Fatalf("the agent finds %v, %v, and not %s", own, err, mine)
	}
	if err := a.lessee.KeepOut(t.Context(), own); err != nil {
		t.Fatal(err)
	}
}
