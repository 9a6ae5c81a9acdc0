//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

// The namespace stands for the world outside the host. It has one address of a test network and one other
// address, so a packet that the firewall lets through by mistake still stays on this host.
const (
	outsideUp = `
ip netns add holdfast-outside
ip link add holdfast-out type veth peer name eth0 netns holdfast-outside
ip address add 198.18.0.1/30 dev holdfast-out
ip link set holdfast-out up
ip -n holdfast-outside address add 198.18.0.2/30 dev eth0
ip -n holdfast-outside address add 10.7.255.254/32 dev eth0
ip -n holdfast-outside link set eth0 up
ip route add 10.7.255.254/32 via 198.18.0.2`
	outsideDown = `ip link delete holdfast-out; ip netns delete holdfast-outside`
)

func TestPacketsForATestNetworkDoNotLeaveTheHost(t *testing.T) {
	s := begin(t, "confined", "the host's firewall stands between the nodes and other networks")
	onHost := func(script string) ([]byte, error) {
		return s.cluster.Command(s.ctx, "sh", "-c", script).CombinedOutput()
	}
	_, _ = onHost(outsideDown) // an interrupted run may have left it
	t.Cleanup(func() { _, _ = onHost(outsideDown) })
	if out, err := onHost("set -e" + outsideUp); err != nil {
		t.Fatalf("create the outside: %v: %s", err, out)
	}
	// No program listens on the port, so a packet that arrives is refused.
	arrives := func(addr string) bool {
		_, err := s.cluster.OnNode(s.ctx, s.workers()[0], "timeout 5 bash -c ': </dev/tcp/"+addr+"/9'")
		return err != nil && strings.Contains(err.Error(), "Connection refused")
	}
	if !arrives("198.18.0.2") {
		t.Error("a node does not reach an address outside the test networks")
	}
	if arrives("10.7.255.254") {
		t.Error("a packet for a test network has left the host")
	}
}
