package cni

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/containernetworking/cni/pkg/types"
)

// formerKeys holds the keys of a former IPAM (host-local, static or Whereabouts) that are left in "ipam" and
// that shape the result. Their other keys configure storage, locks and logs, and are ignored.
type formerKeys struct {
	Routes []*types.Route `json:"routes"`
	// The embedded range, Ranges and ResolvConf are host-local's keys. Whereabouts has a Gateway too.
	hostLocalRange
	Ranges     [][]hostLocalRange `json:"ranges"`
	ResolvConf string             `json:"resolvConf"`
	// The embedded range, IPRanges and NodeSliceSize are Whereabouts' keys.
	whereaboutsRange
	IPRanges      []whereaboutsRange `json:"ipRanges"`
	NodeSliceSize string             `json:"node_slice_size"`
	// Addresses and DNS are keys of static and of Whereabouts.
	Addresses []struct{ Address, Gateway string } `json:"addresses"`
	DNS       types.DNS                           `json:"dns"`
}

type hostLocalRange struct {
	Subnet     string `json:"subnet"`
	RangeStart string `json:"rangeStart"`
	RangeEnd   string `json:"rangeEnd"`
	Gateway    string `json:"gateway"`
}

type whereaboutsRange struct {
	// Range is a subnet, or a first and a last address with a prefix length, as in 10.6.1.1-10.6.1.9/16.
	Range   string   `json:"range"`
	First   string   `json:"range_start"`
	Last    string   `json:"range_end"`
	Exclude []string `json:"exclude"`
}

// formerSection is what the keys of a former IPAM demand of the result. Pools still supply the addresses. The
// zero value demands nothing.
type formerSection struct {
	// ranges lists the ranges of both IP versions. An address must be in one range of its version, if there
	// is any.
	ranges []formerRange
	// static lists the addresses of the key "addresses".
	static []netip.Addr
	routes []Route
	dns    types.DNS
}

// loadFormerSection decodes the keys of a former IPAM, and reads the files that they name. Only ADD calls it,
// so that an invalid key cannot fail a DEL. hasRuntimeAddresses is set if the runtime requests static
// addresses, which replace the key "addresses". Errors are *types.Error.
func (c *networkConfig) loadFormerSection(stdin []byte, hasRuntimeAddresses bool) (*formerSection, error) {
	// The error is ignored, because other plugins may use runtimeConfig in their own way.
	var runtime struct{ IPRanges [][]hostLocalRange }
	_ = json.Unmarshal(c.RuntimeConfig, &runtime)
	keys, err := decodeFormerKeys(stdin, len(runtime.IPRanges) > 0)
	if err != nil {
		return nil, err
	}
	keys.Ranges = append(runtime.IPRanges, keys.Ranges...)
	s := &formerSection{dns: keys.DNS}
	if s.routes, err = convertFormerRoutes(keys.Routes); err != nil {
		return nil, err
	}
	if keys.ResolvConf != "" {
		if s.dns, err = readResolvConf(keys.ResolvConf); err != nil {
			return nil, formerKeyError(`"resolvConf" cannot be read: `+err.Error(), "put the file on every node, or remove the key")
		}
	}
	if hasRuntimeAddresses {
		keys.Addresses = nil
	}
	s.ranges, s.static, err = keys.parseRanges()
	return s, err
}

// decodeFormerKeys decodes "ipam". The keys for ranges show which IPAM the section was written for. Keys that
// this IPAM did not know are left out, because they had no effect.
func decodeFormerKeys(stdin []byte, hasRuntimeRanges bool) (keys formerKeys, err error) {
	var conf struct{ IPAM map[string]json.RawMessage }
	if err := json.Unmarshal(stdin, &conf); err != nil {
		return keys, types.NewError(types.ErrDecodingFailure, "invalid network configuration", err.Error())
	}
	section := map[string]json.RawMessage{}
	addMissingKeys(section, conf.IPAM)
	hasAny := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return section[name] != nil })
	}
	var unknown []string
	switch {
	case hasAny("range", "ipranges", "configuration_path"):
		defaults, err := readWhereaboutsDefaults(section["configuration_path"])
		if err != nil {
			return keys, formerKeyError("Whereabouts' configuration file cannot be read: "+err.Error(),
				`copy the ranges, gateway, routes and dns that it sets into "ipam", and remove the file`)
		}
		addMissingKeys(section, defaults)
		unknown = []string{"subnet", "rangestart", "rangeend", "ranges", "resolvconf"}
	case hasAny("subnet", "ranges"), hasRuntimeRanges:
		unknown = []string{"addresses", "dns", "exclude", "range_start", "range_end"}
	}
	for _, name := range unknown {
		delete(section, name)
	}
	// The keys are decoded one by one, so that an error names its key.
	for name, value := range section {
		single, err := json.Marshal(map[string]json.RawMessage{name: value})
		if err = cmp.Or(err, json.Unmarshal(single, &keys)); err != nil {
			return keys, formerKeyError(fmt.Sprintf("%q is invalid: %v", name, err), "correct the key, or remove it")
		}
	}
	return keys, nil
}

// addMissingKeys copies the keys that section lacks, in lower case. The former IPAMs ignore the case of keys.
func addMissingKeys(section, from map[string]json.RawMessage) {
	for name, value := range from {
		if name = strings.ToLower(name); section[name] == nil && string(value) != "null" {
			section[name] = value
		}
	}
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
			return nil, formerKeyError(fmt.Sprintf(`element %d of "routes" has no dst`, i+1), advice)
		}
		gateway, _ := netip.AddrFromSlice(r.GW) // A missing gw becomes the zero Addr.
		if gateway = gateway.Unmap(); gateway.IsValid() && gateway.Is4() != to.Addr().Is4() {
			return nil, formerKeyError(fmt.Sprintf(`element %d of "routes" has dst and gw of two IP versions`, i+1), advice)
		}
		routes = append(routes, Route{Destination: to, Gateway: gateway, MTU: r.MTU, AdvMSS: r.AdvMSS, Priority: r.Priority, Table: r.Table, Scope: r.Scope})
	}
	return routes, nil
}

// formerKeyError returns the error for a key of a former IPAM that cannot be honoured.
func formerKeyError(problem, advice string) error {
	return types.NewError(types.ErrInvalidNetworkConfig, `in the network's "ipam", `+problem, advice)
}
