package selection

import (
	"net"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// NamedMAC returns the MAC address that the pod names for an interface, by Multus' key mac or in its cni-args. It returns
// nil if there is none, or if it is invalid.
func (p *Pod) NamedMAC(ifname string) net.HardwareAddr {
	networks := p.defaultNetwork.value
	i := len(networks) - 1
	if ifname != firstInterface {
		networks = p.secondaryNetworks.value
		i = slices.IndexFunc(networks, func(n multusNetwork) bool { return n.Interface == ifname })
	}
	if i < 0 {
		return nil
	}
	var named struct{ MAC string }
	if n := networks[i]; n.MAC != nil {
		_ = bounded.JSON(n.MAC, &named.MAC)
	} else if n.CNIArgs != nil {
		_ = bounded.JSON(n.CNIArgs, &named)
	}
	mac, _ := net.ParseMAC(named.MAC)
	return mac
}
