package cni

import (
	"encoding/json"
	"fmt"
	"net/netip"

	"github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/ipam/ipamkeys"
)

// formerSection is what the keys of a former IPAM demand of the result. Pools still supply the addresses. The
// zero value demands nothing.
type formerSection struct {
	ranges ipamkeys.Ranges
	routes []Route
	// competing is [AddRequest.Routes].
	competing []netip.Prefix
	dns       types.DNS
}

// loadFormerSection decodes the keys of a former IPAM, and reads the files that they name. Only ADD calls it,
// so that an invalid key cannot fail a DEL. hasRuntimeAddresses is set if the runtime requests static
// addresses, which replace the key "addresses". Errors are *types.Error.
func (c *networkConfig) loadFormerSection(stdin []byte, hasRuntimeAddresses bool) (*formerSection, error) {
	// The error is ignored, because other plugins may use runtimeConfig in their own way.
	var runtime struct{ IPRanges [][]ipamkeys.HostLocalRange }
	_ = json.Unmarshal(c.RuntimeConfig, &runtime)
	var conf struct{ IPAM ipamkeys.Section }
	if err := json.Unmarshal(stdin, &conf); err != nil {
		return nil, types.NewError(types.ErrDecodingFailure, "invalid network configuration", err.Error())
	}
	keys, err := ipamkeys.Decode(conf.IPAM, len(runtime.IPRanges) > 0, readWhereaboutsDefaults)
	if err != nil {
		return nil, err
	}
	keys.Ranges = append(runtime.IPRanges, keys.Ranges...)
	s := &formerSection{dns: keys.DNS, competing: keys.CompetingRoutes()}
	if s.routes, err = convertFormerRoutes(keys.Routes); err != nil {
		return nil, err
	}
	if keys.ResolvConf != "" {
		if s.dns, err = readResolvConf(keys.ResolvConf); err != nil {
			return nil, ipamkeys.Error(`"resolvConf" cannot be read: `+err.Error(), "put the file on every node, or remove the key")
		}
	}
	if hasRuntimeAddresses {
		keys.Addresses = nil
	}
	s.ranges, err = keys.ParseRanges()
	return s, err
}

// convertFormerRoutes converts the key "routes". A route without gw stays so: the main plugin then uses the
// gateway of the address, or else adds an on-link route.
func convertFormerRoutes(listed []*types.Route) (routes []Route, err error) {
	for i, r := range listed {
		const advice = `write it like {"dst": "10.7.0.0/16"} or {"dst": "10.7.0.0/16", "gw": "10.6.0.2"}`
		if r == nil {
			r = &types.Route{}
		}
		to, err := netip.ParsePrefix(r.Dst.String())
		if err != nil {
			return nil, ipamkeys.Error(fmt.Sprintf(`element %d of "routes" has no dst`, i+1), advice)
		}
		gateway, _ := netip.AddrFromSlice(r.GW) // A missing gw becomes the zero Addr.
		if gateway = gateway.Unmap(); gateway.IsValid() && gateway.Is4() != to.Addr().Is4() {
			return nil, ipamkeys.Error(fmt.Sprintf(`element %d of "routes" has dst and gw of two IP versions`, i+1), advice)
		}
		routes = append(routes, Route{Destination: to, Gateway: gateway, MTU: r.MTU, AdvMSS: r.AdvMSS, Priority: r.Priority, Table: r.Table, Scope: r.Scope})
	}
	return routes, nil
}
