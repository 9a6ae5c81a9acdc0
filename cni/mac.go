package cni

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
)

// NamedMAC returns the MAC address that a pod names, or nil. Multus passes its key mac in CNI_ARGS, and to a plugin with
// that capability also in runtimeConfig. Its cni-args arrive as args.cni. Errors are *types.Error.
func NamedMAC(args *skel.CmdArgs) (net.HardwareAddr, error) {
	var conf struct {
		RuntimeConfig struct{ MAC string }
		Args          struct{ CNI struct{ MAC string } }
	}
	_ = json.Unmarshal(args.StdinData, &conf) // Other plugins may use these objects in their own way.
	text := conf.RuntimeConfig.MAC
	for pair := range strings.SplitSeq(args.Args, ";") {
		if passed, ok := strings.CutPrefix(pair, "MAC="); ok {
			text = cmp.Or(text, passed)
		}
	}
	if text = cmp.Or(text, conf.Args.CNI.MAC); text == "" {
		return nil, nil
	}
	mac, err := net.ParseMAC(text)
	if err != nil {
		return nil, types.NewError(types.ErrInvalidNetworkConfig, fmt.Sprintf("the pod names the MAC address %q", text), "want one like 02:00:0a:06:00:0b")
	}
	return mac, nil
}

// MACPrefix is the first two bytes of the MAC addresses that follow from IP addresses, or nil.
type MACPrefix []byte

// ParseMACPrefix parses a prefix like 0a:1b. An empty text is none. Errors are *types.Error.
func ParseMACPrefix(text string) (MACPrefix, error) {
	if text == "" {
		return nil, nil
	}
	mac, err := net.ParseMAC(text + ":00:00:00:00")
	if err != nil || len(text) != len("0a:1b") {
		return nil, types.NewError(types.ErrInvalidNetworkConfig, fmt.Sprintf("podMACPrefix %q is not two bytes", text), "use two bytes in hexadecimal, like 0a:1b")
	}
	if mac[0]&1 != 0 {
		return nil, types.NewError(types.ErrInvalidNetworkConfig, fmt.Sprintf("podMACPrefix %q is that of group addresses", text), "use an even first byte, like 0a:1b")
	}
	return MACPrefix(mac[:2]), nil
}

// For returns the MAC address that ends like an IP address.
func (p MACPrefix) For(addr netip.Addr) net.HardwareAddr {
	b := addr.AsSlice()
	return slices.Concat([]byte(p), b[len(b)-4:])
}

// machineMAC returns a locally administered MAC address that ends in the last bytes of addr. All pods of one
// virtual machine thus get the same MAC address. They need that because a virtual machine without a
// configured MAC address inherits its pod's, and KubeVirt's DHCP server answers only the pod's MAC address.
func machineMAC(addr netip.Addr) net.HardwareAddr {
	if addr.Is4() {
		return MACPrefix{0x0a, 0x48}.For(addr)
	}
	return append(net.HardwareAddr{0x0e}, addr.AsSlice()[11:]...)
}
