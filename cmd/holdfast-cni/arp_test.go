package main

import (
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

func TestInterfacesThatShareASubnetAnswerARPOnlyForThemselves(t *testing.T) {
	t.Parallel()
	lan := nettest.NewSwitch(t)
	neighbour, _ := lan.Host(t, prefixes("10.6.0.1/24")...)
	pod, first := lan.Host(t, prefixes("10.6.0.2/24")...)
	second := lan.Plug(t, pod, "net1")
	pod.Set(t, "1", "ipv4/conf/all/rp_filter")
	agent := newAgent(t, 200, `{"addresses": [{"prefix": "10.6.0.3/24"}], "sameSubnet": ["eth0"]}`)
	mustSucceed(t, runPlugin(t, "spiderpool", network("1.0.0", agent.socket, "", ""), environment("ADD", "CNI_IFNAME=net1", "CNI_NETNS="+pod.Path)...))
	pod.Up(t, "net1", prefixes("10.6.0.3/24")...)
	for text, want := range map[string]string{"10.6.0.2/24": first.String(), "10.6.0.3/24": second.String()} {
		own := prefixes(text)[0]
		serve(t, pod, own)
		mustReach(t, "the pod", neighbour, on(own.Addr()))
		if got := neighbour.Run(t, "ip", "neighbour", "show", own.Addr().String()); !strings.Contains(got, want) {
			t.Errorf("the neighbour knows %s, want %s", got, want)
		}
	}
}
