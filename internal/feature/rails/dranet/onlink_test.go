package dranet

import (
	"net/netip"
	"testing"

	"github.com/holdfast-ipam/holdfast/cni"
)

// DRANET refuses a route without a gateway unless its scope is link.
func TestRouteWithoutAGatewayHasTheScopeLink(t *testing.T) {
	config := new(ProfileRequest).NICConfigFromResult("nic", &cni.AddResult{
		Addresses: []cni.Address{{Prefix: netip.MustParsePrefix("10.6.0.2/24")}},
		Routes: []cni.Route{
			{Destination: netip.MustParsePrefix("10.7.0.0/16")},
			{Destination: netip.MustParsePrefix("10.8.0.0/16"), Gateway: netip.MustParseAddr("10.6.0.1")},
		},
	})
	for _, r := range config.Routes {
		if isOnLink := r.Scope == routeScopeLink; isOnLink == r.Gateway.IsValid() {
			t.Errorf("the route %+v has the wrong scope", r)
		}
	}
}
