package cniconf

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

const (
	istioPlugin, linkerdPlugin = "istio-cni", "linkerd-cni"
	// borrowedFromJSONKey marks a mesh's plugin that Holdfast has copied from another file. The mesh's
	// installer does not know this copy, so Holdfast has to update and remove it. The mark disappears when
	// the installer writes its plugin into the file itself.
	borrowedFromJSONKey = "holdfast.dev/borrowed-from"
)

// meshPluginTypes returns the plugins of service meshes. Each has to run once for a pod, after the pod has
// got its interfaces.
func meshPluginTypes() []string { return []string{istioPlugin, linkerdPlugin} }

func isMeshPlugin(plugin any) bool { return slices.Contains(meshPluginTypes(), typeOf(plugin)) }

func isBorrowed(plugin any) bool {
	settings, _ := plugin.(map[string]any)
	return settings[borrowedFromJSONKey] != nil
}

// hasChainedByInstaller reports whether a mesh's installer has chained this plugin behind the file's network.
// A file with nothing but the plugin is a network of its own, which pods request from Multus by name.
func (f confFile) hasChainedByInstaller(pluginType string) bool {
	plugin := f.findPlugin(pluginType)
	return plugin != nil && !isBorrowed(plugin) && len(pluginsOf(f.conf)) > 1
}

// meshBinaries tracks the binaries of the meshes' plugins. They show whether a mesh is still installed: Istio
// removes its plugin only from the file that it has written last, but it always removes the binary.
type meshBinaries struct {
	// dir is the node's directory of CNI plugins. Nothing is known about the binaries if dir does not exist.
	dir string
	// seen holds the plugins whose binary has been in dir.
	seen map[string]bool
}

// isInstalled reports whether the plugin's binary is known to exist.
func (b *meshBinaries) isInstalled(pluginType string) bool {
	if _, err := os.Stat(filepath.Join(b.dir, pluginType)); b.dir == "" || err != nil {
		return false
	}
	if b.seen == nil {
		b.seen = make(map[string]bool)
	}
	b.seen[pluginType] = true
	return true
}

// isMissing reports whether the plugin's binary is known not to exist.
func (b *meshBinaries) isMissing(pluginType string) bool {
	_, dirErr := os.Stat(b.dir)
	_, err := os.Stat(filepath.Join(b.dir, pluginType))
	return dirErr == nil && errors.Is(err, fs.ErrNotExist)
}

// wasUninstalled reports whether the plugin's binary has disappeared. A binary that has never been seen may be
// in another directory of the runtime.
func (b *meshBinaries) wasUninstalled(pluginType string) bool {
	return !b.isInstalled(pluginType) && b.seen[pluginType] && b.isMissing(pluginType)
}

// borrowPlugin returns a marked copy of a mesh's plugin from the first file into which the mesh's installer has
// chained it, or nil if the mesh is not installed. If no file has the plugin, an earlier copy stays as long as
// the binary does: network providers rewrite their files without the plugin when they start.
func (b *meshBinaries) borrowPlugin(files listing, pluginType string) map[string]any {
	if b.isMissing(pluginType) {
		return nil
	}
	if source := files.find(func(f confFile) bool { return f.hasChainedByInstaller(pluginType) }); source.name != "" {
		plugin := maps.Clone(source.findPlugin(pluginType))
		plugin[borrowedFromJSONKey] = source.name
		return plugin
	}
	if !b.isInstalled(pluginType) {
		return nil
	}
	return files.find(func(f confFile) bool { return isBorrowed(f.findPlugin(pluginType)) }).findPlugin(pluginType)
}

// updateChain returns the plugins that have to follow Holdfast's in a file, given those that follow them now.
// The result lacks the plugins of uninstalled meshes. It has a borrowed plugin for each of the types in borrow
// whose installer has chained it into another file only.
func (b *meshBinaries) updateChain(chain []any, files listing, borrow []string) (updated []any) {
	for _, p := range chain {
		switch pluginType := typeOf(p); {
		case isBorrowed(p): // The copy keeps its position, so that the file does not change needlessly.
			if fresh := b.borrowPlugin(files, pluginType); fresh != nil && slices.Contains(borrow, pluginType) {
				updated = append(updated, fresh)
			}
		case !isMeshPlugin(p) || !b.wasUninstalled(pluginType):
			updated = append(updated, p)
		}
	}
	for _, pluginType := range borrow {
		isChained := slices.Contains(pluginTypes(updated), any(pluginType))
		if fresh := b.borrowPlugin(files, pluginType); fresh != nil && !isChained {
			updated = append(updated, fresh)
		}
	}
	return updated
}
