package main

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

func TestQuietAddsTheRoutesAndDNSOfAFormerIPAM(t *testing.T) {
	t.Parallel()
	pod := nettest.New(t)
	nettest.NewSwitch(t).Plug(t, pod, "net1")
	agent := newAgent(t, 200, `{"addresses": [{"prefix": "10.6.120.15/24"}]}`)
	top := fmt.Sprintf(`,"prevResult": {"cniVersion": "1.0.0", "interfaces": [{"name": "net1", "sandbox": %q}]}`, pod.Path)
	keys := `,"gateway":"10.6.120.1","dns":{"domain":"office"},
		"routes":[{"dst":"10.7.0.0/16"},{"dst":"10.8.0.0/16","scope":253},{"dst":"10.7.1.0/24","gw":"10.6.120.2","table":9}]`
	got := runPlugin(t, "holdfast-quiet", network("1.0.0", agent.socket, top, keys), environment("ADD", "CNI_IFNAME=net1", "CNI_NETNS="+pod.Path)...)
	mustSucceed(t, got)
	mustRoute(t, pod, "10.7.1.1", "via 10.6.120.1 dev net1")
	mustRoute(t, pod, "10.8.0.1", "dev net1")
	if !strings.Contains(got.Stdout, `"office"`) {
		t.Errorf("the result lacks the domain: %s", got.Stdout)
	}
}

func TestInvalidKeyOfAFormerIPAMFailsAnAddButNoDel(t *testing.T) {
	t.Parallel()
	agent := newAgent(t, http.StatusNoContent, "")
	conf := network("1.0.0", agent.socket, "", `,"routes":"none"`)
	if printed := cniError(t, runPlugin(t, "spiderpool", conf, environment("ADD")...)); !strings.Contains(printed.Msg, `"routes" is invalid`) {
		t.Errorf("printed %+v, want the name of the key", printed)
	}
	agent.mustHaveBeenAsked(t, []call{}...)
	mustSucceed(t, runPlugin(t, "spiderpool", conf, environment("DEL")...))
}

func TestCoordinatorSendsRepliesThroughAWithheldGateway(t *testing.T) {
	t.Parallel()
	campus := newCampus(t, services+`,"withheldGateways":["10.7.0.1","fd00:7::1"]`)
	p := campus.pod(t, "af", "")
	p.attach(t, "net1", "eth1", nic{addrs: campus.lans[1].at(101)})
	p.add(t, "net1", "")
	p.check(t, "net1", "")
	mustRoute(t, p.Namespace, "192.0.2.9", "via 10.6.0.1 dev eth0")
	mustRoute(t, p.Namespace, "192.0.2.9 from 10.7.0.101", "via 10.7.0.1 dev net1")
	mustRoute(t, p.Namespace, "2001:db8::9 from fd00:7::65", "via fd00:7::1 dev net1")
	campus.node.mustStay(t, p)
}
