package cluster

import (
	"encoding/json"
	"fmt"
	"net/netip"
)

// Detail is what an ADD returns with an address: gateway, routes, and the pool. Package
// lease stores it as [lease.Entry.Detail] and [lease.EndpointAddress.Detail], and a
// SpiderEndpoint shows it. A pod has that of the time at which its sandbox was made: changes of
// the pool reach the pods that are created later, also those that keep their address.
type Detail struct {
	// Pool is the name of the SpiderIPPool the address was drawn from.
	Pool string `json:"pool"`
	// Prefix is the address itself with the length of the pool's subnet:
	// 10.6.168.101/16.
	Prefix netip.Prefix `json:"prefix"`
	// Gateway is the pool's gateway, the zero Addr when it has none.
	Gateway netip.Addr `json:"gateway,omitzero"`
	// CleanGateway is set when the interface gets no default route. It is
	// one for all addresses of an interface.
	CleanGateway bool `json:"cleanGateway,omitempty"`
	// Routes are the interface's further routes of the address's family.
	Routes []Route `json:"routes,omitempty"`
	// Network and Link are those of the ADD, for an address that an identity keeps.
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

// InNetwork returns an encoded detail with a network and its link. It returns one that is missing or invalid as it is.
func InNetwork(raw json.RawMessage, network, link string) json.RawMessage {
	d, err := DecodeDetail(raw)
	if err != nil || len(raw) == 0 || d.Network == network && d.Link == link {
		return raw
	}
	d.Network, d.Link = network, link
	if changed, err := d.Encode(); err == nil {
		return changed
	}
	return raw
}
