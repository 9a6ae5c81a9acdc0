package ifacer

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/cni/internal/uplink"
	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

// guard runs the check of a main plugin's link on a node whose agent has link detection on.
func guard(t *testing.T, inside *nettest.Namespace, mainPlugin string) (err error) {
	t.Helper()
	dir, err := os.MkdirTemp("", "hf") // The path of a socket has at most 108 bytes.
	must(t, err)
	defer os.RemoveAll(dir)
	socket := filepath.Join(dir, "a.sock")
	listener, err := net.Listen("unix", socket)
	must(t, err)
	agent := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"ready":true,"enableLinkDetection":true}`)
	})}
	go agent.Serve(listener)
	defer agent.Close()
	text := fmt.Sprintf(`{"ipam_unix_socket_path":%q,"mainPlugin":%s}`, socket, mainPlugin)
	conf := parsed(t, text)
	inside.Do(t, func() error {
		err = conf.guardUplink(t.Context(), &skel.CmdArgs{StdinData: []byte(text), IfName: "net1"})
		return nil
	})
	return err
}

func TestUplinkOfABridgeHasToCarryTheVLAN(t *testing.T) {
	inside, n := newNode(t)
	needs(t, n, "vlan") // A kernel without VLANs cannot filter them.
	attrs, filters := netlink.NewLinkAttrs(), true
	attrs.Name = "br0"
	must(t, n.netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attrs, VlanFiltering: &filters}))
	for _, name := range []string{"e1", "e2"} {
		must(t, n.netlink.LinkSetMaster(n.link(t, name), n.link(t, "br0")))
		must(t, n.netlink.LinkSetUp(n.link(t, name)))
	}
	const untagged, tagged = `{"type":"bridge","bridge":"br0"}`, `{"type":"bridge","bridge":"br0","vlan":120}`
	must(t, guard(t, inside, untagged))
	refused(t, guard(t, inside, tagged), "has no uplink in VLAN 120 (uplinks: e1, e2)", "bridge vlan add dev e1 vid 120")

	must(t, n.netlink.BridgeVlanAdd(n.link(t, "e2"), 120, false, false, false, true))
	must(t, guard(t, inside, tagged))
	must(t, n.netlink.LinkSetDown(n.link(t, "wire2")))
	refused(t, guard(t, inside, tagged), "has no working uplink (e2 has no carrier", "cable")

	for _, name := range []string{"e1", "e2"} {
		must(t, n.netlink.BridgeVlanDel(n.link(t, name), 1, false, false, false, true))
	}
	refused(t, guard(t, inside, untagged), "has no uplink in the bridge's default VLAN", "set the VLAN in the network")
}

// A bond without miimon keeps its carrier, and its active member, when a cable is pulled.
func TestVLANOnABondWithoutMonitoringNeedsAWorkingMember(t *testing.T) {
	for mode, cut := range map[int][]string{0: {"wire1", "wire2"}, 1: {"wire1"}} {
		inside, n := newNode(t)
		needs(t, n, "vlan", "bond")
		conf := fmt.Sprintf(`{"interfaces":["e1","e2"],"vlanID":100,"bond":{"name":"bond0","mode":%d,"options":"miimon=0"}}`, mode)
		must(t, parsed(t, conf).ensureInterfaces(n))
		const macvlan = `{"type":"macvlan","master":"bond0.100"}`
		for _, wire := range cut {
			must(t, guard(t, inside, macvlan))
			must(t, n.netlink.LinkSetDown(n.link(t, wire)))
		}
		refused(t, guard(t, inside, macvlan), "bond0 has no working interface below it (e1 has no carrier", "cable")
	}
}

// Earlier releases rendered holdfast-quiet without the bridge's name and VLAN, so the pod's port has to show them.
func TestVLANOfThePodsPortNeedsABridgeThatFilters(t *testing.T) {
	inside, n := newNode(t)
	needs(t, n, "vlan")
	pod := nettest.New(t)
	podNetns, err := os.Open(pod.Path)
	must(t, err)
	defer podNetns.Close()
	bridge, port := netlink.NewLinkAttrs(), netlink.NewLinkAttrs()
	bridge.Name, port.Name = "br0", "veth0a1b2c3d"
	must(t, n.netlink.LinkAdd(&netlink.Bridge{LinkAttrs: bridge}))
	must(t, n.netlink.LinkAdd(&netlink.Veth{LinkAttrs: port, PeerName: "net1", PeerNamespace: netlink.NsFd(podNetns.Fd())}))
	must(t, n.netlink.LinkSetMaster(n.link(t, port.Name), n.link(t, "br0")))
	must(t, n.netlink.BridgeVlanAdd(n.link(t, port.Name), 120, true, true, false, true))
	var fault *uplink.Fault
	inside.Do(t, func() error {
		network := uplink.Describe([]byte(`{"type":"holdfast-quiet"}`), pod.Path, "net1")
		fault = network.Check(t.Context(), func() bool { return false }, nil)
		return nil
	})
	if want := "bridge br0 of this node does not filter VLANs, so the pod would not be in VLAN 120"; fault == nil || fault.Problem != want {
		t.Errorf("the fault is %+v, want %q", fault, want)
	}
}
