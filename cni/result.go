package cni

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"
	"go4.org/netipx"
)

func (r *AddResult) validate() error {
	if len(r.Addresses) == 0 {
		return errors.New("the answer has no address")
	}
	for _, address := range r.Addresses {
		if !isValidUnmappedPrefix(address.Prefix) {
			return fmt.Errorf("the answer has the invalid address %q of pool %q", address.Prefix, address.Pool)
		}
	}
	for _, route := range r.Routes {
		if !isValidUnmappedPrefix(route.Destination) {
			return fmt.Errorf("the answer has a route to the invalid network %q", route.Destination)
		}
	}
	return nil
}

// isValidUnmappedPrefix reports whether the prefix is valid and not IPv4-mapped (RFC 4291, section 2.5.5.2).
// Package net would print a mapped prefix as an IPv4 prefix, with a different length.
func isValidUnmappedPrefix(prefix netip.Prefix) bool {
	return prefix.IsValid() && !prefix.Addr().Is4In6()
}

// Result converts r to the CNI result of an IPAM plugin, which lists no interfaces (CNI spec, section 5
// "Success", "Delegated plugins (IPAM)"). The result has exactly the routes in r.Routes: the gateway of an
// address does not imply a default route.
func (r *AddResult) Result() *current.Result {
	result := &current.Result{CNIVersion: current.ImplementedSpecVersion, DNS: r.DNS}
	for _, address := range r.Addresses {
		result.IPs = append(result.IPs, &current.IPConfig{
			Address: *netipx.PrefixIPNet(address.Prefix),
			Gateway: address.Gateway.AsSlice(),
		})
	}
	for _, route := range r.Routes {
		result.Routes = append(result.Routes, &types.Route{
			Dst: *netipx.PrefixIPNet(route.Destination),
			GW:  route.Gateway.AsSlice(),
			MTU: route.MTU, AdvMSS: route.AdvMSS, Priority: route.Priority, Table: route.Table, Scope: route.Scope,
		})
	}
	return result
}
