package agent

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

func TestNodeTakesNoGatewayOfItsLAN(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "gateways")
	s.pool(t, a, "gateways", v2beta1.IPPoolSpec{Subnet: "10.188.0.0/16", Gateway: "10.188.0.1", IPs: v2beta1.Ranges{"10.188.1.1-10.188.1.9"}})
	for name, c := range map[string]struct {
		request cni.AddRequest
		// before and now are the node's addresses at the pod's first and second sandbox.
		before, now string
		isRefused   bool
	}{
		"routed":       {cni.AddRequest{Plugin: "ptp"}, "10.1.0.4/16", "10.1.0.4/16", false},
		"routed-lan":   {cni.AddRequest{Plugin: "ptp"}, "10.1.0.4/16", "10.188.0.4/16", true},
		"macvlan":      {cni.AddRequest{Plugin: "macvlan"}, "10.188.0.4/16", "10.188.0.4/16", false},
		"local-bridge": {cni.AddRequest{Plugin: "bridge", IsGateway: true}, "10.1.0.4/16", "10.188.0.1/16", false},
		"bridge-lan":   {cni.AddRequest{Plugin: "bridge", IsGateway: true}, "10.1.0.4/16", "10.188.0.4/16", true},
	} {
		pod := s.podWith(t, "gateways", "gateway-"+name, map[string]string{selection.PoolAnnotation: `{"ipv4":["gateways"]}`})
		add := func(container, ofNode string) error {
			a.nodeAddresses = func() []netip.Prefix { return []netip.Prefix{netip.MustParsePrefix(ofNode)} }
			q := c.request
			q.Network, q.Attachment = name, cni.Attachment{ContainerID: container, Interface: "eth0", Pod: cni.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID)}}
			_, err := a.handleCNIAdd(t.Context(), &q)
			return err
		}
		if err := add(name+"-1", c.before); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		err := add(name+"-2", c.now)
		if (err != nil) != c.isRefused || err != nil && !strings.Contains(agentapi.CNIError(err).Details, "would give the node 10.188.0.1") {
			t.Errorf("%s: the second sandbox gets %v, want a refusal: %t", name, err, c.isRefused)
		}
	}
}
