package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/multus"
)

// The tests of this file run whole networks through libcni, as Multus does, with the reference plugins of the
// kind cluster.

var buildReferencePlugins = sync.OnceValue(func() error {
	const plugins = "github.com/containernetworking/plugins/plugins/"
	command := exec.Command("go", "build", "-C", "../../kind/programs", "-ldflags=-s -w", "-o", referencePlugins()+"/",
		plugins+"main/bridge", plugins+"main/macvlan", plugins+"main/ptp", plugins+"meta/portmap", plugins+"meta/sbr")
	if built := os.Getenv(builtPlugins); built != "" {
		command = exec.Command("ln", "-s", built, referencePlugins())
	}
	if output, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("build the reference plugins: %w\n%s", err, output)
	}
	return nil
})

// referencePlugins returns the directory that buildReferencePlugins fills.
func referencePlugins() string { return filepath.Join(bin, "reference") }

// linkNode is a node with an agent. Its interface up0 has jumbo frames, and is a veth as in a node of kind.
type linkNode struct {
	*nettest.Namespace
	agent *agent
}

// newLinkNode returns a node on which each of the commands has been run by ip.
func newLinkNode(t *testing.T, linkDetection bool, commands ...string) linkNode {
	t.Helper()
	n := linkNode{Namespace: nettest.New(t)}
	if err := buildReferencePlugins(); err != nil {
		t.Fatal(err)
	}
	n.agent = newAgentFunc(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case cni.PathStatus:
			fmt.Fprintf(w, `{"ready":true,"node":"n","enableLinkDetection":%t}`, linkDetection)
		case cni.PathAdd:
			fmt.Fprintf(w, `{"addresses":[{"prefix":"10.6.0.101/16","gateway":"10.6.0.1","pool":"p"}],"enableLinkDetection":%t}`, linkDetection)
		default:
			io.WriteString(w, "{}")
		}
	})
	n.ip(t, "link add up0 mtu 9000 up type veth peer sw0 mtu 9000", "link set sw0 up")
	n.ip(t, commands...)
	return n
}

// ip runs commands of ip, or several of them that semicolons separate.
func (n linkNode) ip(t *testing.T, commands ...string) {
	t.Helper()
	for command := range strings.SplitSeq(strings.Join(commands, ";"), ";") {
		if command != "" {
			n.Run(t, "ip", strings.Fields(command)...)
		}
	}
}

const (
	emptyBridge     = "link add br0 up type bridge"
	connectedBridge = emptyBridge + "; link set up0 master br0"
	pullCable       = "link set sw0 down"
	plugCable       = "link set sw0 up"
	// anotherPod gives the bridge a port that has a carrier.
	anotherPod = "link add veth0a1b2c3d up master br0 type veth peer inpod; link set inpod up"
)

// render returns the CNI configuration of a SpiderMultusConfig.
func render(t *testing.T, spec string) string {
	t.Helper()
	var smc v2beta1.SpiderMultusConfig
	smc.Name = "lan"
	if err := yaml.UnmarshalStrict([]byte(spec), &smc.Spec); err != nil {
		t.Fatal(err)
	}
	rendered, err := multus.Render(&smc)
	if err != nil {
		t.Fatal(err)
	}
	return rendered.Config
}

// handWritten returns a configuration of the plugin bridge with Holdfast's IPAM and further keys.
func handWritten(keys string) string {
	return `{"cniVersion":"0.3.1","name":"lan","plugins":[{"type":"bridge","bridge":"br0","ipam":{"type":"spiderpool"}` + keys + `}]}`
}

// renderedEarlier is a network of type bridge as earlier releases rendered it.
const renderedEarlier = `{"cniVersion":"0.3.1","name":"lan","plugins":[
	{"type":"bridge","bridge":"br0","preserveDefaultVlan":true,"disableContainerInterface":true},
	{"type":"holdfast-quiet","ipam":{"type":"spiderpool"},"capabilities":{"mac":true}}]}`

func renderedBridges(t *testing.T) map[string]string {
	t.Helper()
	return map[string]string{
		"rendered":        render(t, `{cniType: bridge, bridge: {name: br0}}`),
		"without an IPAM": render(t, `{cniType: bridge, disableIPAM: true, bridge: {name: br0}}`),
	}
}

func allBridges(t *testing.T) map[string]string {
	t.Helper()
	all := renderedBridges(t)
	all["written by hand"], all["rendered earlier"] = handWritten(""), renderedEarlier
	return all
}

// preparePod returns a new pod, and a function that adds it to a network. The function has to run on the node's
// thread. After a refusal it deletes the pod's interface, as a runtime does.
func (n linkNode) preparePod(t *testing.T, conf string) (*nettest.Namespace, func() error) {
	t.Helper()
	socket := fmt.Sprintf(`,"ipam_unix_socket_path":%q`, n.agent.socket)
	for _, plugin := range []string{`"type":"spiderpool"`, `"type":"ifacer"`} {
		conf = strings.ReplaceAll(conf, plugin, plugin+socket)
	}
	list, err := libcni.NetworkConfFromBytes([]byte(conf))
	if err != nil {
		t.Fatal(err)
	}
	pod := nettest.New(t)
	runtime := libcni.NewCNIConfigWithCacheDir([]string{bin, referencePlugins()}, filepath.Join(t.TempDir(), "cache"), nil)
	attachment := &libcni.RuntimeConf{ContainerID: "c0ffee", NetNS: pod.Path, IfName: "net1", Args: [][2]string{
		{"IgnoreUnknown", "1"}, {"K8S_POD_NAMESPACE", "default"}, {"K8S_POD_NAME", "db-0"},
	}}
	return pod, func() error {
		_, err := runtime.AddNetworkList(t.Context(), list, attachment)
		if err != nil {
			if failed := runtime.DelNetworkList(t.Context(), list, attachment); failed != nil {
				t.Errorf("DEL after a refusal: %v", failed)
			}
		}
		return err
	}
}

func (n linkNode) mustStartPod(t *testing.T, conf string) *nettest.Namespace {
	t.Helper()
	pod, add := n.preparePod(t, conf)
	n.Do(t, add)
	return pod
}

func (n linkNode) mustRefusePod(t *testing.T, conf string, words ...string) {
	t.Helper()
	_, add := n.preparePod(t, conf)
	var err error
	n.Do(t, func() error {
		err = add()
		return nil
	})
	refusal, ok := errors.AsType[*types.Error](err)
	if !ok {
		t.Fatalf("the pod's start ended with %v, want a refusal with %q", err, words)
	}
	for _, word := range words {
		if !strings.Contains(refusal.Error(), word) {
			t.Errorf("the refusal is %q, want %q", refusal, word)
		}
	}
}

// linkEvent is a change of one of a node's links.
type linkEvent struct {
	name string
	mtu  int
}

// recordLinkEvents runs action, and returns all changes of the node's links meanwhile.
func (n linkNode) recordLinkEvents(t *testing.T, action func()) (events []linkEvent) {
	t.Helper()
	var socket *nl.NetlinkSocket
	n.Do(t, func() (err error) {
		socket, err = nl.Subscribe(unix.NETLINK_ROUTE, unix.RTNLGRP_LINK)
		return err
	})
	defer socket.Close()
	if err := socket.SetReceiveBufferSize(4<<20, true); err != nil {
		t.Fatal(err)
	}
	action()
	n.ip(t, "link add last type bridge")
	for {
		messages, _, err := socket.Receive()
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range messages {
			link, err := netlink.LinkDeserialize(nil, m.Data)
			if err != nil {
				t.Fatal(err)
			}
			if link.Attrs().Name == "last" {
				return events
			}
			events = append(events, linkEvent{link.Attrs().Name, link.Attrs().MTU})
		}
	}
}

func mustHaveMTU(t *testing.T, n *nettest.Namespace, ifname string, want int) {
	t.Helper()
	if got := attributes(t, n, ifname).MTU; got != want {
		t.Errorf("%s has MTU %d, want %d", ifname, got, want)
	}
}

// eachNetwork runs a test for each of the named configurations.
func eachNetwork(t *testing.T, networks map[string]string, test func(t *testing.T, conf string)) {
	t.Helper()
	for name, conf := range networks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, conf)
		})
	}
}

func TestPodDoesNotStartOnABridgeThatLeadsNowhere(t *testing.T) {
	t.Parallel()
	const addUplink = "link set up0 master br0"
	for name, test := range map[string]struct{ commands, problem, remedy, follow string }{
		"missing":             {"", "br0", "bridge.local: true", ""},
		"only pods":           {emptyBridge + ";" + anotherPod, "bridge br0 of this node has no uplink", `"localBridge": true`, addUplink},
		"only a libvirt's VM": {emptyBridge + "; tuntap add vnet0 mode tap; link set vnet0 up master br0", "has no uplink", "add an uplink", addUplink},
		"no carrier":          {connectedBridge + ";" + anotherPod + ";" + pullCable, "no working uplink (up0 has no carrier", "cable", plugCable},
		"uplink down":         {connectedBridge + "; link set up0 down", "no working uplink (up0 is down)", "enableLinkDetection", "link set up0 up"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachNetwork(t, allBridges(t), func(t *testing.T, conf string) {
				n := newLinkNode(t, true, test.commands)
				n.mustRefusePod(t, conf, test.problem, test.remedy)
				if test.follow != "" { // Some main plugins have created a missing bridge by now.
					n.ip(t, test.follow)
					n.mustStartPod(t, conf)
				}
			})
		})
	}
}

func TestRefusedPodCreatesNoBridgeAndNoPort(t *testing.T) {
	t.Parallel()
	eachNetwork(t, renderedBridges(t), func(t *testing.T, conf string) {
		n := newLinkNode(t, true)
		events := n.recordLinkEvents(t, func() { n.mustRefusePod(t, conf, "this node has no bridge br0") })
		n.ip(t, "link del last", connectedBridge, pullCable)
		for _, e := range slices.Concat(events, n.recordLinkEvents(t, func() { n.mustRefusePod(t, conf, "no working uplink") })) {
			if strings.HasPrefix(e.name, "veth") || e.mtu != 9000 {
				t.Errorf("the node has had %s with MTU %d", e.name, e.mtu)
			}
		}
	})
}

func TestPodStartsOnABridgeWithOneWorkingUplink(t *testing.T) {
	t.Parallel()
	eachNetwork(t, allBridges(t), func(t *testing.T, conf string) {
		// The plugin bridge sets the bridge up. The working uplink's peer is in another namespace, like a pod's.
		n := newLinkNode(t, true, connectedBridge, pullCable, "link set br0 down")
		nettest.NewSwitch(t).Plug(t, n.Namespace, "veth0")
		n.ip(t, "link set veth0 up master br0")
		n.mustStartPod(t, conf)
	})
}

func TestPodStartsOnABridgeThatIsLocalOnPurpose(t *testing.T) {
	t.Parallel()
	eachNetwork(t, map[string]string{
		"local":                 render(t, `{cniType: bridge, bridge: {name: br0, local: true}}`),
		"local without an IPAM": render(t, `{cniType: bridge, disableIPAM: true, bridge: {name: br0, local: true}}`),
		"localBridge":           handWritten(`,"localBridge":true`),
		"isGateway":             handWritten(`,"isGateway":true`),
		"isDefaultGateway":      handWritten(`,"isDefaultGateway":true`),
	}, func(t *testing.T, conf string) {
		newLinkNode(t, true).mustStartPod(t, conf)
	})
}

func TestBridgeNeedsNoUplinkIfTheNodeIsItsGateway(t *testing.T) {
	t.Parallel()
	eachNetwork(t, allBridges(t), func(t *testing.T, conf string) {
		newLinkNode(t, true, emptyBridge, "address add 10.6.0.1/16 dev br0").mustStartPod(t, conf)
		if strings.Contains(conf, "spiderpool") { // Without an IPAM, the gateway is not known.
			newLinkNode(t, true, emptyBridge, "address add 10.6.0.11/16 dev br0").mustRefusePod(t, conf, "has no uplink")
		}
	})
}

func TestPodStartsOnAnyBridgeWithoutLinkDetection(t *testing.T) {
	t.Parallel()
	eachNetwork(t, allBridges(t), func(t *testing.T, conf string) {
		newLinkNode(t, false).mustStartPod(t, conf)
	})
}

func TestVLANIsRefusedOnABridgeThatDoesNotFilter(t *testing.T) {
	t.Parallel()
	eachNetwork(t, map[string]string{
		"rendered":        render(t, `{cniType: bridge, bridge: {name: br0, vlanID: 120}}`),
		"local":           render(t, `{cniType: bridge, bridge: {name: br0, vlanID: 120, local: true}}`),
		"without an IPAM": render(t, `{cniType: bridge, disableIPAM: true, bridge: {name: br0, vlanID: 120}}`),
	}, func(t *testing.T, conf string) {
		newLinkNode(t, false, connectedBridge).mustRefusePod(t, conf, "does not filter VLANs", "vlan_filtering 1", "vid 120")
	})
}

func TestPodNeverLowersTheMTUOfItsBridge(t *testing.T) {
	t.Parallel()
	for spec, podMTU := range map[string]int{
		`{cniType: bridge, bridge: {name: br0}}`:                    9000,
		`{cniType: bridge, bridge: {name: br0}, disableIPAM: true}`: 9000,
		`{cniType: bridge, bridge: {name: br0, mtu: 1500}}`:         1500,
	} {
		t.Run(spec, func(t *testing.T) {
			t.Parallel()
			n := newLinkNode(t, true, connectedBridge, "link add link br0 name above type macvlan")
			for _, e := range n.recordLinkEvents(t, func() { mustHaveMTU(t, n.mustStartPod(t, render(t, spec)), "net1", podMTU) }) {
				if e.name == "br0" && e.mtu < 9000 {
					t.Errorf("the bridge has had MTU %d", e.mtu)
				}
			}
			mustHaveMTU(t, n.Namespace, "br0", 9000)
			mustHaveMTU(t, n.Namespace, "above", 9000)
		})
	}
}

// The plugin bridge has added the port before Holdfast runs, so the first pod lowers the MTU for a moment.
func TestBridgeOfOtherConfigurationsGetsItsMTUBackAndKeepsIt(t *testing.T) {
	t.Parallel()
	eachNetwork(t, map[string]string{"written by hand": handWritten(""), "rendered earlier": renderedEarlier}, func(t *testing.T, conf string) {
		n := newLinkNode(t, true, connectedBridge)
		mustHaveMTU(t, n.mustStartPod(t, conf), "net1", 1500)
		mustHaveMTU(t, n.Namespace, "br0", 9000)
		if events := n.recordLinkEvents(t, func() { n.mustStartPod(t, conf) }); slices.Contains(events, linkEvent{"br0", 1500}) {
			t.Errorf("the second pod has lowered the bridge's MTU: %v", events)
		}
	})
}

func TestPodGetsTheMTUThatBridgeAndUplinkAllow(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		commands    string
		bridge, pod int
	}{
		"an uplink in a tunnel":             {"link set up0 mtu 1450", 1450, 1450},
		"a bridge that is set to 1500":      {"link set br0 mtu 1500", 1500, 1500},
		"a bridge that is set to 4000":      {"link set br0 mtu 4000", 4000, 4000},
		"a bridge above its uplink":         {"link set br0 mtu 8000; link set up0 mtu 1500", 8000, 1500},
		"a bridge that an old pod has left": {anotherPod, 9000, 9000},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newLinkNode(t, true, connectedBridge, test.commands)
			mustHaveMTU(t, n.mustStartPod(t, renderedBridges(t)["rendered"]), "net1", test.pod)
			mustHaveMTU(t, n.Namespace, "br0", test.bridge)
		})
	}
}

func TestPodsThatStartTogetherGetOneMTU(t *testing.T) {
	t.Parallel()
	n := newLinkNode(t, true, connectedBridge, anotherPod)
	var pods []*nettest.Namespace
	var starts sync.WaitGroup
	for range 8 {
		pod, add := n.preparePod(t, renderedBridges(t)["rendered"])
		pods = append(pods, pod)
		starts.Go(func() {
			if err := ns.WithNetNSPath(n.Path, func(ns.NetNS) error { return add() }); err != nil {
				t.Error(err)
			}
		})
	}
	starts.Wait()
	for _, pod := range pods {
		mustHaveMTU(t, pod, "net1", 9000)
	}
	mustHaveMTU(t, n.Namespace, "br0", 9000)
}

func TestMacvlanIsCheckedHoweverItsMasterIsGiven(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ commands, conf, problem string }{
		"without an IPAM": {
			"", render(t, `{cniType: macvlan, disableIPAM: true, enableCoordinator: false, macvlan: {master: [up0]}}`),
			"interface up0 of this node has no carrier",
		},
		"by the default route": {
			"route add default dev up0", `{"cniVersion":"0.3.1","name":"lan","plugins":[{"type":"macvlan","ipam":{"type":"spiderpool"}}]}`,
			"interface up0 of this node has no carrier",
		},
		"as a bridge with pods": {
			connectedBridge + ";" + anotherPod, render(t, `{cniType: macvlan, enableCoordinator: false, macvlan: {master: [br0]}}`),
			"interface br0 of this node has no working interface below it (up0 has no carrier",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newLinkNode(t, true, test.commands)
			n.mustStartPod(t, test.conf)
			n.ip(t, pullCable)
			n.mustRefusePod(t, test.conf, test.problem)
			n.ip(t, plugCable)
			n.mustStartPod(t, test.conf)
		})
	}
}

// firstPluginOf returns the configuration that a runtime passes to the first plugin of a list, with further keys.
func firstPluginOf(t *testing.T, list string, keys map[string]any) string {
	t.Helper()
	return pluginOf(t, list, 0, keys)
}

// pluginOf is firstPluginOf for the plugin at an index.
func pluginOf(t *testing.T, list string, index int, keys map[string]any) string {
	t.Helper()
	var conf struct{ Plugins []map[string]any }
	if err := json.Unmarshal([]byte(list), &conf); err != nil {
		t.Fatal(err)
	}
	plugin := conf.Plugins[index]
	plugin["cniVersion"], plugin["name"] = "0.3.1", "lan"
	maps.Copy(plugin, keys)
	text, err := json.Marshal(plugin)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
