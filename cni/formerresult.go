package cni

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
)

const (
	// firstInterface is the name that all runtimes give a pod's first interface.
	firstInterface = "eth0"
	// mainRouteTable is the number of the kernel's main routing table.
	mainRouteTable = 254
)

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
	routes := slices.Clone(s.routes)
	if answer.NoDefaultRoute {
		routes = slices.DeleteFunc(routes, func(r Route) bool { return r.isInMainTable() && r.Destination.Bits() == 0 })
	}
	// A route of the section replaces the pool's route to the same network: the kernel may reject a duplicate.
	answer.Routes = append(slices.DeleteFunc(answer.Routes, func(ofPool Route) bool {
		return slices.ContainsFunc(routes, func(r Route) bool { return r.isInMainTable() && r.Destination.Masked() == ofPool.Destination })
	}), routes...)
	answer.DNS = s.dns
	return nil
}

// explainStaticAddressError adds the key "addresses" to an error of the agent about one of its addresses. An
// agent of an earlier release takes these addresses for a request of the runtime.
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
