package cluster

import (
	"encoding/json"
	"fmt"
	"net/netip"
)

// Detail is the configuration that an ADD returns with an address: gateway, routes, and the pool. Package
// lease stores it as [lease.Entry.Detail] and [lease.EndpointAddress.Detail], and a SpiderEndpoint shows it.
// A pod keeps the detail from the creation of its sandbox. Changes to the pool reach only pods that are
// created later, including pods that keep their address.
type Detail struct {
	// Pool is the name of the SpiderIPPool the address was drawn from.
	Pool string `json:"pool"`
	// Prefix is the address with the prefix length of the pool's subnet, such as 10.6.168.101/16.
	Prefix netip.Prefix `json:"prefix"`
	// Gateway is the pool's gateway, the zero Addr when it has none.
	Gateway netip.Addr `json:"gateway,omitzero"`
	// CleanGateway is set when the interface gets no default route. All addresses of an interface share the
	// value.
	CleanGateway bool `json:"cleanGateway,omitempty"`
	// Routes are the interface's additional routes in the address's IP family.
	Routes []Route `json:"routes,omitempty"`
	// Network and Link record the network and the link that the ADD named, if an identity keeps the address.
	// Earlier releases record neither.
	Network string `json:"network,omitempty"`
	Link    string `json:"link,omitempty"`
}

// Route is a route of an interface.
type Route struct {
	Destination netip.Prefix `json:"destination"`
	Gateway     netip.Addr   `json:"gateway,omitzero"`
}

// Encode returns the detail as JSON, for [DecodeDetail].
func (d Detail) Encode() (json.RawMessage, error) {
	raw, err := json.Marshal(d)
	if err != nil {
		return nil, fmt.Errorf("encode the detail of %s: %w", d.Prefix, err)
	}
	return raw, nil
}

// DecodeDetail is the inverse of [Detail.Encode]. Empty JSON decodes to the zero Detail.
func DecodeDetail(raw json.RawMessage) (Detail, error) {
	var d Detail
	if len(raw) == 0 {
		return d, nil
	}
	if err := json.Unmarshal(raw, &d); err != nil {
		return Detail{}, fmt.Errorf("decode the detail of an address: %w", err)
	}
	return d, nil
}

// InNetwork returns the encoded detail with Network and Link set. It returns an empty or invalid detail
// unchanged.
func InNetwork(raw json.RawMessage, network, link string) json.RawMessage {
	d, err := DecodeDetail(raw)
	alreadySet := d.Network == network && d.Link == link
	if err != nil || len(raw) == 0 || alreadySet {
		return raw
	}
	d.Network, d.Link = network, link
	if changed, err := d.Encode(); err == nil {
		return changed
	}
	return raw
}
