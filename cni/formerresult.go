package cni

import (
	"cmp"
	"errors"
	"fmt"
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
	for i := range answer.Addresses {
		if err := s.applyRangeTo(&answer.Addresses[i]); err != nil {
			return err
		}
	}
	for _, r := range s.ranges {
		if !slices.ContainsFunc(answer.Addresses, func(a Address) bool { return r.appliesTo(a.Prefix.Addr()) }) {
			return missingVersionError(&r)
		}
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

// applyRangeTo checks an address against the section's ranges, and gives it the gateway of its range.
func (s *formerSection) applyRangeTo(a *Address) error {
	addr := a.Prefix.Addr()
	var others []string
	for _, r := range s.ranges {
		if r.spans(addr) {
			return r.applyTo(a)
		}
		if r.appliesTo(addr) {
			others = append(others, r.String())
		}
	}
	if len(others) == 0 {
		return nil
	}
	return formerKeyError(fmt.Sprintf("%s does not have %s of pool %s", strings.Join(others, " or "), addr, a.Pool),
		"give the pool this range in spec.ips, or change the range to include the pool's addresses")
}

// applyTo checks an address that the range spans, and gives it the range's gateway unless its pool has one.
func (r *formerRange) applyTo(a *Address) error {
	addr, gateway := a.Prefix.Addr(), r.gateway
	if !isSameVersion(gateway, addr) { // Whereabouts has one gateway for the ranges of both IP versions.
		gateway = netip.Addr{}
	}
	if gateway.IsValid() && a.Gateway.IsValid() && gateway != a.Gateway {
		return formerKeyError(fmt.Sprintf(`"gateway" is %s, but pool %s has the gateway %s`, gateway, a.Pool, a.Gateway),
			"make the pool's spec.gateway and this key the same")
	}
	a.Gateway = cmp.Or(a.Gateway, gateway, r.impliedGateway)
	isOnlyAddress := r.first == addr && r.last == addr
	switch {
	case r.subnet.IsValid() && r.subnet != a.Prefix.Masked():
		return formerKeyError(fmt.Sprintf("%s is in %s, but pool %s has the subnet %s", r.key, r.subnet, a.Pool, a.Prefix.Masked()),
			"make the pool's spec.subnet and this key the same")
	case slices.ContainsFunc(r.exclude, func(p netip.Prefix) bool { return p.Contains(addr) }):
		return formerKeyError(fmt.Sprintf(`"exclude" has %s of pool %s`, addr, a.Pool), "add the excluded addresses to the pool's spec.excludeIPs")
	case a.Gateway == addr && !isOnlyAddress:
		return formerKeyError(fmt.Sprintf("the gateway of %s is %s, which pool %s assigns to pods", r, addr, a.Pool),
			`add it to the pool's spec.excludeIPs, or name the right "gateway"`)
	}
	return nil
}

// explainStaticAddressError adds the key "addresses" to an error of the agent about one of its addresses. The
// agent takes these addresses for a request of the runtime.
func (s *formerSection) explainStaticAddressError(err error) error {
	agentErr, ok := errors.AsType[*Error](err)
	if !ok || !slices.ContainsFunc(s.static, func(addr netip.Addr) bool { return strings.Contains(agentErr.Error(), addr.String()) }) {
		return err
	}
	const advice = `the address is from "addresses" in the network's "ipam": it must be in the spec.ips of a pool, and only one pod can have it`
	return &Error{Code: agentErr.Code, Message: agentErr.Message, Details: strings.TrimPrefix(agentErr.Details+"; ", "; ") + advice}
}

func missingVersionError(r *formerRange) error {
	version := 6
	if r.subnet.Addr().Is4() {
		version = 4
	}
	return formerKeyError(fmt.Sprintf("%s asks for an IPv%d address, but the interface has no pool for it", r, version), fmt.Sprintf(
		"create a pool with this range, name it in default_ipv%d_ippool, and check the chart's value ipam.enableIPv%[1]d; or remove the range", version))
}

func (r Route) isInMainTable() bool {
	return r.Table == nil || *r.Table == 0 || *r.Table == mainRouteTable
}
