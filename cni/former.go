package cni

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/ipam/ipamkeys"
)

const (
	// firstInterface is the name that all runtimes give a pod's first interface.
	firstInterface = "eth0"
	// mainRouteTable is the number of the kernel's main routing table.
	mainRouteTable = 254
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

// impliesCleanGateway reports whether the pool's gateway makes no default route, for a configuration without
// clean_gateway. The former IPAMs add only the routes that are listed. A first interface gets the default
// route nevertheless: pods on such a network may depend on it, and it competes with no other default route.
func (s *formerSection) impliesCleanGateway(ifName string) bool {
	return ifName != firstInterface && len(s.ranges)+len(s.routes) > 0
}

// applyTo adds the section's gateways, routes and DNS settings to the agent's answer. It returns a
// *types.Error if the former IPAM could not have given the answer's addresses.
func (s *formerSection) applyTo(answer *AddResult) error {
	var has4, has6 bool
	for i := range answer.Addresses {
		a := &answer.Addresses[i]
		gateway, err := s.ranges.Check(a.Prefix, a.Gateway, a.Pool)
		if err != nil {
			return err
		}
		a.Gateway, has4, has6 = gateway, has4 || a.Prefix.Addr().Is4(), has6 || a.Prefix.Addr().Is6()
	}
	if err := s.ranges.CheckVersions(has4, has6); err != nil {
		return err
	}
	answer.Routes, answer.DNS = s.routesWith(answer), s.dns
	return nil
}

// routesWith returns the routes of an answer together with the section's.
func (s *formerSection) routesWith(answer *AddResult) []Route {
	routes := slices.Clone(s.routes)
	if answer.NoDefaultRoute {
		routes = slices.DeleteFunc(routes, func(r Route) bool { return r.isInMainTable() && r.Destination.Bits() == 0 })
	}
	// A route of the section replaces the pool's route to the same network: the kernel may reject a duplicate.
	return append(slices.DeleteFunc(slices.Clone(answer.Routes), func(ofPool Route) bool {
		return slices.ContainsFunc(routes, func(r Route) bool { return r.isInMainTable() && r.Destination.Masked() == ofPool.Destination })
	}), routes...)
}

// explainStaticAddressError adds the key "addresses" to an error of the agent about one of its addresses. The
// agent takes these addresses for a request of the runtime.
func (s *formerSection) explainStaticAddressError(err error) error {
	agentErr, ok := errors.AsType[*Error](err)
	if !ok || !slices.ContainsFunc(s.ranges.Static(), func(addr netip.Addr) bool { return strings.Contains(agentErr.Error(), addr.String()) }) {
		return err
	}
	const advice = `the address is from "addresses" in the network's "ipam": it must be in the spec.ips of a pool, and only one pod can have it`
	return &Error{Code: agentErr.Code, Message: agentErr.Message, Details: strings.TrimPrefix(agentErr.Details+"; ", "; ") + advice}
}

func (r Route) isInMainTable() bool {
	return r.Table == nil || *r.Table == 0 || *r.Table == mainRouteTable
}
