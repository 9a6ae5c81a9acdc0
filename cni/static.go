package cni

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/containernetworking/cni/pkg/types"
)

// staticAddresses returns the static addresses that the runtime requests. It uses the first of these sources
// that is not empty (CNI conventions, "Dynamic Plugin specific Fields" and "args in network config"):
//
//   - runtimeConfig.ips, for a plugin with the capability ips
//   - args.cni.ips, the cni-args of a Multus network
//   - IP in CNI_ARGS
//
// Errors are *types.Error.
func (c *networkConfig) staticAddresses(args string) ([]netip.Addr, error) {
	var environment podCNIArgs
	if err := types.LoadArgs(args, &environment); err != nil {
		return nil, types.NewError(types.ErrInvalidEnvironmentVariables, "invalid CNI_ARGS", err.Error())
	}
	for _, from := range []struct {
		where string
		texts []string
	}{
		{"runtimeConfig.ips", extractIPsFromJSON(c.RuntimeConfig)},
		{"args.cni.ips", extractIPsFromJSON(c.Args, "cni")},
		{"IP in CNI_ARGS", strings.Split(string(environment.IP), ",")},
	} {
		var addrs []netip.Addr
		for _, text := range from.texts {
			if text = strings.TrimSpace(text); text == "" {
				continue
			}
			addr, _ := netip.ParseAddr(text)
			if prefix, err := netip.ParsePrefix(text); err == nil {
				addr = prefix.Addr() // The pod gets the pool's prefix length.
			}
			if !isValidUnmappedZonelessAddr(addr) {
				return nil, types.NewError(types.ErrInvalidNetworkConfig, fmt.Sprintf("%s: %s has %q", AddFailed, from.where, text),
					"want an address like 10.6.0.11 or 10.6.0.11/16")
			}
			if !slices.Contains(addrs, addr) {
				addrs = append(addrs, addr)
			}
		}
		if len(addrs) > 0 {
			return addrs, nil
		}
	}
	return nil, nil
}

// extractIPsFromJSON returns the list "ips" of a JSON object, or of the nested object at path. It returns nil if
// there is no such list: other plugins may use these objects in their own way.
func extractIPsFromJSON(object json.RawMessage, path ...string) []string {
	for _, key := range append(path, "ips") {
		var members map[string]json.RawMessage
		if json.Unmarshal(object, &members) != nil {
			return nil
		}
		object = members[key]
	}
	var texts []string
	if json.Unmarshal(object, &texts) != nil {
		return nil
	}
	return texts
}
