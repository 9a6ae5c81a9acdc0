// Package ipamkeys reads the keys that host-local, static and Whereabouts leave in a network's "ipam", and says
// which addresses they allow. The plugin, the agent, the webhook and kubectl holdfast share it, so none of them
// expects an address that the plugin would reject. The package reads no file.
package ipamkeys

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/containernetworking/cni/pkg/types"
)

// Keys holds the keys of a former IPAM (host-local, static or Whereabouts) that are left in "ipam" and
// that shape the result. Their other keys configure storage, locks and logs, and are ignored.
type Keys struct {
	Routes []*types.Route `json:"routes"`
	// The embedded range, Ranges and ResolvConf are host-local's keys. Whereabouts has a Gateway too.
	HostLocalRange
	Ranges     [][]HostLocalRange `json:"ranges"`
	ResolvConf string             `json:"resolvConf"`
	// The embedded range, IPRanges and NodeSliceSize are Whereabouts' keys.
	whereaboutsRange
	IPRanges      []whereaboutsRange `json:"ipRanges"`
	NodeSliceSize string             `json:"node_slice_size"`
	// Addresses and DNS are keys of static and of Whereabouts.
	Addresses []struct{ Address, Gateway string } `json:"addresses"`
	DNS       types.DNS                           `json:"dns"`
}

// HostLocalRange is a range as host-local writes it.
type HostLocalRange struct {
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

// Section is the value of "ipam".
type Section = map[string]json.RawMessage

// Decode decodes "ipam". The keys for ranges show which IPAM the section was written for. Keys that
// this IPAM did not know are left out, because they had no effect. readDefaults reads Whereabouts' file on the node,
// and is nil elsewhere.
func Decode(written Section, hasRuntimeRanges bool, readDefaults func(path json.RawMessage) (Section, error)) (keys Keys, err error) {
	section := Section{}
	addMissingKeys(section, written)
	hasAny := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return section[name] != nil })
	}
	var unknown []string
	switch {
	case hasAny("range", "ipranges", "configuration_path"):
		var defaults Section
		if readDefaults != nil {
			defaults, err = readDefaults(section["configuration_path"])
		}
		if err != nil {
			return keys, Error("Whereabouts' configuration file cannot be read: "+err.Error(),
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
		single, err := json.Marshal(Section{name: value})
		if err = cmp.Or(err, json.Unmarshal(single, &keys)); err != nil {
			return keys, Error(fmt.Sprintf("%q is invalid: %v", name, err), "correct the key, or remove it")
		}
	}
	return keys, nil
}

// addMissingKeys copies the keys that section lacks, in lower case. The former IPAMs ignore the case of keys.
func addMissingKeys(section, from Section) {
	for name, value := range from {
		if name = strings.ToLower(name); section[name] == nil && string(value) != "null" {
			section[name] = value
		}
	}
}

// Error returns the error for a key of a former IPAM that cannot be honoured.
func Error(problem, advice string) error {
	return types.NewError(types.ErrInvalidNetworkConfig, `in the network's "ipam", `+problem, advice)
}

// CompetingRoutes returns the destinations of the key "routes" that can take traffic from another interface's default
// route. Routes in another table do not, nor does a default route with a metric.
func (k *Keys) CompetingRoutes() (destinations []netip.Prefix) {
	const mainTable = 254
	for _, r := range k.Routes {
		if r == nil || !slices.Contains([]int{0, mainTable}, *cmp.Or(r.Table, new(0))) {
			continue
		}
		to, err := netip.ParsePrefix(r.Dst.String())
		if yields := to.Bits() == 0 && r.Priority > 0; err == nil && !yields {
			destinations = append(destinations, to.Masked())
		}
	}
	return destinations
}
