package main

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

// serveOVSDB answers selects (RFC 7047, section 5.2.2) from tables that ovsdb-server 3.1.0 has sent, and returns
// its socket. Bridge br1 has eth1 with the VLANs 120 and 130, and a pod. br2 has only a pod's offloaded port
// eth1_0. br3 has a bond of eth2 and eth3, and br4 has a patch port to br3.
func serveOVSDB(t *testing.T) string {
	t.Helper()
	var tables map[string][]map[string]any
	text, err := os.ReadFile("testdata/ovsdb-3.1.0.json")
	if err != nil || json.Unmarshal(text, &tables) != nil {
		t.Fatal("cannot read the tables:", err)
	}
	socket := socketPath(t)
	listener := listen(t, socket)
	var serving sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		serving.Wait()
	})
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			var request struct{ Params []json.RawMessage }
			if err := json.NewDecoder(conn).Decode(&request); err != nil {
				t.Error(err)
			}
			var result []any
			for _, operation := range request.Params[1:] {
				var query struct {
					Table string
					Where [][3]string
				}
				if err := json.Unmarshal(operation, &query); err != nil {
					t.Error(err)
				}
				rows := slices.Clone(tables[query.Table])
				for _, condition := range query.Where {
					rows = slices.DeleteFunc(rows, func(row map[string]any) bool { return row[condition[0]] != condition[2] })
				}
				result = append(result, map[string]any{"rows": rows})
			}
			json.NewEncoder(conn).Encode(map[string]any{"id": 0, "result": result, "error": nil})
			conn.Close()
		}
	})
	return socket
}

// onOVS runs the IPAM as the plugin ovs does. The pod's port is on one of the bridges that serveOVSDB reports.
func onOVS(t *testing.T, n linkNode, ovs string) outcome {
	t.Helper()
	pod := nettest.New(t)
	n.ip(t, "link add veth0a1b2c3d up type veth peer net1 netns "+pod.Path)
	conf := firstPluginOf(t, render(t, `{cniType: ovs, ovs: `+ovs+`}`), map[string]any{
		"socket_file": "unix:" + serveOVSDB(t), "ipam": map[string]any{"type": "spiderpool", "ipam_unix_socket_path": n.agent.socket},
	})
	s := prepare(t, "spiderpool", conf, environment("ADD", "CNI_IFNAME=net1", "CNI_NETNS="+pod.Path)...)
	n.Do(t, s.command.Start)
	return s.wait(t)
}

func newOVSNode(t *testing.T, commands string) linkNode {
	t.Helper()
	n := newLinkNode(t, true)
	for _, nic := range []string{"eth1", "eth2", "eth3", "eth1_0"} {
		n.ip(t, fmt.Sprintf("link add %[1]s mtu 9000 up type veth peer to-%[1]s; link set to-%[1]s up", nic))
	}
	n.ip(t, commands)
	return n
}

func TestPodStartsOnlyOnAnOVSBridgeThatLeadsSomewhere(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ commands, ovs, refusal string }{
		"an uplink":               {"", `{bridge: br1, vlan: 120}`, ""},
		"one member of a bond":    {"link set to-eth2 down", `{bridge: br3, vlan: 7}`, ""},
		"a patch port":            {"", `{bridge: br4}`, ""},
		"local":                   {"", `{bridge: br2, local: true}`, ""},
		"only pods":               {"", `{bridge: br2}`, "ovs.local: true"},
		"no carrier":              {"link set to-eth1 down", `{bridge: br1}`, "bridge br1 of this node has no working uplink (eth1 has no carrier"},
		"a NIC that is gone":      {"link del eth1", `{bridge: br1}`, "eth1 does not exist"},
		"an uplink in other VLAN": {"", `{bridge: br1, vlan: 140}`, "has no uplink in VLAN 140 (uplinks: eth1)"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := onOVS(t, newOVSNode(t, test.commands), test.ovs)
			if test.refusal == "" {
				mustSucceed(t, got)
			} else if printed := cniError(t, got); !strings.Contains(printed.Error(), test.refusal) {
				t.Errorf("printed %+v, want %q", printed, test.refusal)
			}
		})
	}
}

// Open vSwitch gives a bridge the lowest MTU of its ports.
func TestPortOnAnOVSBridgeGetsTheMTUOfTheUplink(t *testing.T) {
	t.Parallel()
	n := newOVSNode(t, "")
	mustSucceed(t, onOVS(t, n, `{bridge: br1}`))
	mustHaveMTU(t, n.Namespace, "veth0a1b2c3d", 9000)
}
