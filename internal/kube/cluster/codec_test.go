package cluster

import (
	"encoding/json"
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// FuzzEndpointNeverBreaksTheReader reads endpoints as anybody may have
// written them; what is understood must say the same when written again.
func FuzzEndpointNeverBreaksTheReader(f *testing.F) {
	f.Add([]byte(`{"current":{"uid":"u","node":"n","ips":[{"interface":"eth0","ipv4":"10.6.0.5/16","ipv4Gateway":"10.6.0.1","ipv6":"fd00::5/64",` +
		`"ipv4PodOrder":"2026-03-01T12:00:00Z/7","ipv6PodOrder":"2026-03-01T12:00:09Z/8",` +
		`"cleanGateway":true,"routes":[{"dst":"10.7.0.0/16","gw":"10.6.0.2"},{"dst":"fd01::/64","gw":"fd00::2"}]}]}}`))
	f.Add([]byte(`{"current":{"ips":[{"interface":"","ipv4":"10.6.0.5/33"},{"ipv6":"10.6.0.5/16"}]}}`))
	f.Add([]byte(`{"current":{"ips":[{"ipv4":"10.6.0.5/16","vlan":7,"mac":"x","routes":[{"dst":"0.0.0.0/0","gw":""}]}]}}`))
	f.Fuzz(func(t *testing.T, status []byte) {
		var stored v2beta1.SpiderEndpoint
		if json.Unmarshal(status, &stored.Status) != nil {
			return
		}
		e, err := FromSpiderEndpoint(&stored)
		if err != nil {
			return
		}
		if stored.Status, err = encodeEndpointStatus(&e); err != nil {
			return // the same interface twice, for instance
		}
		again, err := FromSpiderEndpoint(&stored)
		if err != nil {
			t.Fatalf("%+v was written and is not understood: %v", e, err)
		}
		if diff := cmp.Diff(e, again, cmpopts.EquateComparable(netip.Addr{})); diff != "" {
			t.Fatal(diff)
		}
	})
}
