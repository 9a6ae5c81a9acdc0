// Package cniconf maintains Holdfast's network configuration in a node's CNI configuration directory, of
// which the container runtime uses the first file. Other programs write there too: a service mesh adds its
// plugin to the first conflist, and a second network provider may move all files but its own out of the way.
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

// Merge returns the content that a configuration file should have: Holdfast's configuration our, followed by
// the plugins that other programs have added to found, the file's current content. If found is already
// equivalent, Merge returns it byte for byte, because Linkerd's installer treats any change as a new file and
// rewrites it.
//
// The function ours reports whether a plugin type in found is Holdfast's. The result list is true if the
// content is a conflist, which it is if our is a conflist or if other programs have added plugins.
func Merge(our, found []byte, ours func(plugin string) bool) (content []byte, list bool, err error) {
	want, err := Decode(our)
	if err != nil {
		return nil, false, err
	}
	_, list = want["plugins"]
	existing, err := Decode(found)
	if err != nil {
		return our, list, nil // The file is missing, or the runtime cannot read it either.
	}
	own, others := splitByOwner(pluginsOf(existing), ours)
	if len(others) == 0 {
		if reflect.DeepEqual(want, existing) {
			return found, list, nil
		}
		return our, list, nil
	}
	wanted := withoutNetworkKeys(pluginsOf(want))
	sameNetwork := !list || reflect.DeepEqual(networkKeys(want), networkKeys(existing))
	if reflect.DeepEqual(withoutNetworkKeys(own), wanted) && sameNetwork {
		return found, true, nil
	}
	merged := networkKeys(want)
	merged["plugins"] = slices.Concat(wanted, others)
	content, err = json.MarshalIndent(merged, "", "  ")
	return content, true, err
}

// pluginsOf returns the plugins of a conflist. A configuration that is not a conflist is its own single
// plugin.
func pluginsOf(conf map[string]any) []any {
	if all, list := conf["plugins"].([]any); list {
		return all
	}
	return []any{conf}
}

// HasOthers reports whether a configuration has plugins that are not Holdfast's.
func HasOthers(conf []byte, ours func(plugin string) bool) bool {
	existing, err := Decode(conf)
	if err != nil {
		return false
	}
	_, others := splitByOwner(pluginsOf(existing), ours)
	return len(others) > 0
}

func splitByOwner(all []any, ours func(plugin string) bool) (own, others []any) {
	for _, p := range all {
		plugin, _ := p.(map[string]any)
		if name, _ := plugin["type"].(string); ours(name) {
			own = append(own, p)
		} else {
			others = append(others, p)
		}
	}
	return own, others
}

// withoutNetworkKeys returns copies of the plugins without "name" and "cniVersion", which belong to the
// network. A service mesh that converts a single plugin to a conflist may leave these keys in the plugin.
func withoutNetworkKeys(all []any) (stripped []any) {
	for _, p := range all {
		settings, _ := p.(map[string]any)
		settings = maps.Clone(settings)
		delete(settings, "name")
		delete(settings, "cniVersion")
		stripped = append(stripped, settings)
	}
	return stripped
}

// networkKeys returns the top-level entries of a conflist, except "plugins". For a single plugin, it returns
// "name" and "cniVersion".
func networkKeys(conf map[string]any) map[string]any {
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
