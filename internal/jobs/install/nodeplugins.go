package install

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/cniconf"
)

// nodePlugin is a reference plugin of the CNI project that fulfils a pod's wish to its node. Nodes
// may lack it, and a pod whose network names a missing plugin does not start.
type nodePlugin struct {
	name, capability string
	// veth is set if the plugin works only on interfaces with a peer on the node.
	veth bool
}

func nodePlugins() []nodePlugin {
	return []nodePlugin{{name: "portmap", capability: "portMappings"}, {name: "bandwidth", capability: "bandwidth", veth: true}}
}

// has reports whether a directory has a plugin.
func has(binDir string) func(name string) bool {
	return func(name string) bool {
		info, err := os.Stat(filepath.Join(binDir, name))
		return err == nil && info.Mode().IsRegular()
	}
}

// Missing returns the names of the plugins portmap and bandwidth if a directory lacks them. Without the
// first, a pod's hostPort has no effect, without the second, its bandwidth annotations.
func Missing(binDir string) []string {
	var names []string
	for _, p := range nodePlugins() {
		if !has(binDir)(p.name) {
			names = append(names, p.name)
		}
	}
	return names
}

// complete adds the plugins portmap and bandwidth to a configuration list, if the node has them and
// the list does not.
func complete(conf []byte, has func(name string) bool) ([]byte, error) {
	list, err := cniconf.Decode(conf)
	if err != nil {
		return nil, err
	}
	if !extend(list, has) {
		return conf, nil
	}
	return json.MarshalIndent(list, "", "  ")
}

// completeMultus does the same for the list that Multus runs as the default network. Multus passes
// on what the runtime gives it, and the runtime gives it only the capabilities of its configuration.
func completeMultus(conf []byte, has func(name string) bool) ([]byte, error) {
	top, err := cniconf.Decode(conf)
	if err != nil {
		return nil, err
	}
	multus := top
	if plugins := objects(top["plugins"]); len(plugins) > 0 {
		multus = plugins[0]
	}
	delegates := objects(multus["delegates"])
	if len(delegates) == 0 || !extend(delegates[0], has) {
		return conf, nil
	}
	capabilities, _ := multus["capabilities"].(map[string]any)
	if capabilities == nil {
		capabilities = make(map[string]any)
	}
	for _, plugin := range objects(delegates[0]["plugins"]) {
		own, _ := plugin["capabilities"].(map[string]any)
		for name, enabled := range own {
			capabilities[name] = enabled
		}
	}
	multus["capabilities"] = capabilities
	return json.MarshalIndent(top, "", "  ")
}

// extend adds plugins of the node to a list that lacks them, and reports whether it has added any.
func extend(list map[string]any, has func(name string) bool) bool {
	plugins, _ := list["plugins"].([]any)
	known := objects(list["plugins"])
	if len(known) == 0 {
		return false
	}
	main, _ := known[0]["type"].(string)
	extended := false
	for _, p := range nodePlugins() {
		served := func(plugin map[string]any) bool {
			capabilities, _ := plugin["capabilities"].(map[string]any)
			return plugin["type"] == p.name || capabilities[p.capability] == true
		}
		if slices.ContainsFunc(known, served) || p.veth && main != "ptp" && main != "bridge" || !has(p.name) {
			continue
		}
		plugins = append(plugins, map[string]any{"type": p.name, "capabilities": map[string]any{p.capability: true}})
		extended = true
	}
	list["plugins"] = plugins
	return extended
}

// objects returns the JSON objects in a JSON array.
func objects(array any) []map[string]any {
	elements, _ := array.([]any)
	var all []map[string]any
	for _, e := range elements {
		if object, ok := e.(map[string]any); ok {
			all = append(all, object)
		}
	}
	return all
}
