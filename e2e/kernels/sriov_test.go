//go:build e2e

package kernels

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// The guest has two emulated NICs (Intel 82576) on one cable. The node gets the first, and the switch the second. The
// reference plugin host-device takes the place of the plugin sriov, and the test sets the virtual functions' VLAN.
func TestPodsGetVirtualFunctions(t *testing.T) {
	l := newLab(t)
	a := l.guestAsNode()
	a.Run(t, "modprobe", "--all", "igb", "igbvf")
	nics := apitest.Must[[]string](t)(filepath.Glob("/sys/bus/pci/drivers/igb/*/net/*"))
	if len(nics) != 2 {
		t.Fatalf("the guest has the NICs %s, want two", nics)
	}
	l.ip(a.Namespace, fmt.Sprintf("link set %s name pf up; link set %s name uplink netns %s;", filepath.Base(nics[0]), filepath.Base(nics[1]), l.sw.Path))
	l.trunk("uplink")
	if err := os.WriteFile("/sys/class/net/pf/device/sriov_numvfs", []byte("2"), 0); err != nil {
		t.Fatal(err)
	}
	l.ip(a.Namespace, "link set pf vf 0 mac 02:00:00:00:01:00 vlan 120; link set pf vf 1 mac 02:00:00:00:01:01 vlan 120")
	on := func(function int, config string) string {
		device := filepath.Base(apitest.Must[string](t)(os.Readlink(fmt.Sprint("/sys/class/net/pf/device/virtfn", function))))
		// The driver takes over the MAC address when it is bound to the device again.
		for _, step := range []string{"unbind", "bind"} {
			if err := os.WriteFile("/sys/bus/pci/drivers/igbvf/"+step, []byte(device), 0); err != nil && !errors.Is(err, unix.ENODEV) {
				t.Fatal(err)
			}
		}
		return strings.Replace(config, `"type":"sriov"`, fmt.Sprintf(`"type":"host-device","pciBusID":%q,"deviceID":%[1]q`, device), 1)
	}
	config, pools := l.render(spec("sriov", "resourceName: example.org/vf, vlanID: 120")), l.pools(101, 109)

	conflicts := both(l.network, peerHost)
	a.probing().refuses(newWorkload(on(0, config), l.pools(peerHost, peerHost)), conflicts[0].String()+" is used by", conflicts[1].String()+" is used by")

	db := newWorkload(on(0, config), pools)
	first := a.start(db)
	l.reaches("the peer reaches the pod", l.peer, first.addrs)
	l.reaches("the pod reaches its node", first.Namespace, both(nodesNetwork, a.host))
	l.reaches("the pod reaches a Service", first.Namespace, a.addServices(both(l.network, peerHost))[0])
	first.stop()

	l.remember(l.peer, first.addrs)
	db.config = on(1, config)
	moved := a.start(db)
	if !slices.Equal(moved.addrs, first.addrs) {
		t.Fatalf("the pod has moved from %s to %s", first.addrs, moved.addrs)
	}
	l.hasLearnt("the peer", l.peer, moved)
	moved.stop()

	matching := l.render(spec("sriov", "resourceName: example.org/vf, vlanID: 120, ippools: {matchMasterSubnet: true}"))
	a.refuses(newWorkload(on(0, matching), pools), "is not for master pf, which has no address")
	l.ip(a.Namespace, addresses("pf", l.network, a.host))
	a.start(newWorkload(on(0, matching), pools)).stop()
	l.change(a.Namespace, "pf", netlink.LinkSetDown)
}
