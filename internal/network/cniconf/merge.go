// Package cniconf maintains Holdfast's network configuration in a node's CNI configuration directory. The
// container runtime uses the first file in that directory. Other programs write there too: a service mesh
// adds its plugin to the file that was first when the mesh's installer started, or to a copy of that file. A
// second network provider may disable all files but its own by renaming them.
package cniconf

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
)

// mergeThirdPartyPlugins returns the content that a CNI configuration file should have: Holdfast's desired
// configuration, followed by the plugins that other programs have added to the file's current content.
// isHoldfastPlugin reports whether a plugin type in current is Holdfast's.
func mergeThirdPartyPlugins(desired, current []byte, isHoldfastPlugin func(plugin string) bool) ([]byte, error) {
	existing, _ := Decode(current) // The file may be missing, or the runtime cannot read it either.
	_, others := splitPluginsByOwner(pluginsOf(existing), isHoldfastPlugin)
	return mergeChain(desired, current, isHoldfastPlugin, others)
}

// mergeChain returns Holdfast's desired configuration, followed by the plugins in chain. The result is a conflist
// if desired is one or if chain is not empty. If the file's current content is already equivalent, it is returned
// byte for byte, because Linkerd's installer treats any change as a new file and rewrites it.
func mergeChain(desired, current []byte, isHoldfastPlugin func(plugin string) bool, chain []any) ([]byte, error) {
	want, err := Decode(desired)
	if err != nil {
		return nil, err
	}
	existing, _ := Decode(current)
	if len(chain) == 0 {
		if reflect.DeepEqual(want, existing) {
			return current, nil
		}
		return desired, nil
	}
	_, isConfList := want["plugins"]
	own, others := splitPluginsByOwner(pluginsOf(existing), isHoldfastPlugin)
	wanted := withoutNameAndCNIVersion(pluginsOf(want))
	sameNetwork := !isConfList || reflect.DeepEqual(networkLevelSettings(want), networkLevelSettings(existing))
	if reflect.DeepEqual(withoutNameAndCNIVersion(own), wanted) && reflect.DeepEqual(others, chain) && sameNetwork {
		return current, nil
	}
	merged := networkLevelSettings(want)
	merged["plugins"] = slices.Concat(wanted, chain)
	return json.MarshalIndent(merged, "", "  ")
}

// pluginsOf returns the plugins of a conflist. For the configuration of a single plugin, it returns that
// configuration as the only element.
func pluginsOf(conf map[string]any) []any {
	if all, list := conf["plugins"].([]any); list || conf == nil {
		return all
	}
	return []any{conf}
}

func splitPluginsByOwner(plugins []any, isHoldfastPlugin func(plugin string) bool) (holdfast, thirdParty []any) {
	for _, p := range plugins {
		if isHoldfastPlugin(typeOf(p)) {
			holdfast = append(holdfast, p)
		} else {
			thirdParty = append(thirdParty, p)
		}
	}
	return holdfast, thirdParty
}

// withoutNameAndCNIVersion returns copies of the plugins without "name" and "cniVersion", which belong to the
// network. A service mesh that converts a single plugin to a conflist may leave these keys in the plugin.
func withoutNameAndCNIVersion(plugins []any) (stripped []any) {
	for _, p := range plugins {
		settings, _ := p.(map[string]any)
		settings = maps.Clone(settings)
		delete(settings, "name")
		delete(settings, "cniVersion")
		stripped = append(stripped, settings)
	}
	return stripped
}

// networkLevelSettings returns the top-level entries of a conflist, except "plugins". For a single plugin, it
// returns "name" and "cniVersion".
func networkLevelSettings(conf map[string]any) map[string]any {
	head := make(map[string]any)
	_, list := conf["plugins"]
	for key, value := range conf {
		isListSetting := list && key != "plugins"
		if isListSetting || key == "name" || key == "cniVersion" {
			head[key] = value
		}
	}
	return head
}

// Decode parses a CNI configuration as a JSON object. Numbers keep their exact text.
func Decode(conf []byte) (object map[string]any, err error) {
	d := json.NewDecoder(bytes.NewReader(conf))
	d.UseNumber()
	if err = d.Decode(&object); err == nil && object == nil {
		err = errors.New("it is null")
	}
	if err != nil {
		return nil, fmt.Errorf("decode the CNI configuration: %w", err)
	}
	return object, nil
}
