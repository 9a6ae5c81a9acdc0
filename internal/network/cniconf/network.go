package cniconf

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"path/filepath"
	"slices"
)

// network is the configuration that the runtime has to call: Multus', or Holdfast's own conflist. Up to three
// kinds of file contain it.
//
//   - The main file always exists.
//   - With istioOwnedCNIConfig, Istio's installer copies the first file that it finds, and adds its plugin.
//     It never updates the copy for changed settings, so Holdfast does.
//   - If Istio has copied another network's file, and its copy sorts before the main file, the front file sorts
//     before both. Istio's installer would undo a change of its file's plugins.
type network struct {
	dir string
	// mainName and frontName are the names of the main file and the front file.
	mainName, frontName string
	// isCopy reports whether a file other than these two is Istio's copy of the network.
	isCopy func(confFile) bool
	// ownPluginMatcher returns a function that reports whether a plugin type in a file's content is Holdfast's.
	ownPluginMatcher func(content []byte) func(pluginType string) bool
	binaries         *meshBinaries
}

func (n network) isIstiosCopy(f confFile) bool {
	return f.name != n.mainName && f.name != n.frontName && n.isCopy(f)
}

// isIn reports whether the file is one of the network's.
func (n network) isIn(f confFile) bool {
	return f.name == n.mainName || f.name == n.frontName || n.isCopy(f)
}

// needsFrontFile reports whether only files of Istio keep the runtime from calling the network. The front file
// also stays while Istio's installer has its plugin there, because the installer would wait for a removed file.
func (n network) needsFrontFile(files listing) bool {
	if files.findByName(n.frontName).hasChainedByInstaller(istioPlugin) {
		return true
	}
	earlier := slices.DeleteFunc(slices.Clone(files), func(f confFile) bool { return f.name == n.frontName || f.name >= n.mainName })
	if len(earlier) == 0 || n.isIn(earlier[0]) {
		return false
	}
	return !slices.ContainsFunc(earlier, func(f confFile) bool { return !f.isNamedAfterIstio() && !n.isIn(f) })
}

// listTargets returns the files that have to contain the network, with the main file first. It also returns the
// name of the file that the runtime uses when they are written.
func (n network) listTargets(files listing) (targets listing, usedByRuntime string) {
	targets = listing{files.findByName(n.mainName)}
	if n.needsFrontFile(files) {
		targets = append(targets, files.findByName(n.frontName))
	}
	usedByRuntime = min(n.mainName, targets[len(targets)-1].name)
	for _, f := range files {
		if n.isIstiosCopy(f) {
			targets = append(targets, f)
		}
		if f.name != n.frontName {
			usedByRuntime = min(usedByRuntime, f.name)
		}
	}
	return targets, usedByRuntime
}

// planChain returns the plugins of other programs that have to follow the configuration conf in a file. Only the
// file that the runtime uses borrows plugins of meshes.
func (n network) planChain(files listing, f confFile, conf map[string]any, isUsedByRuntime bool) []any {
	_, chain := splitPluginsByOwner(pluginsOf(f.conf), n.ownPluginMatcher(f.content))
	var borrow []string
	if isUsedByRuntime {
		borrow = slices.DeleteFunc(meshPluginTypes(), func(t string) bool { return confFile{conf: conf}.findPlugin(t) != nil })
	}
	return n.binaries.updateChain(chain, files, borrow)
}

// writeFiles writes the desired configuration to all files of the network, and returns the names of the files
// whose content has changed.
func (n network) writeFiles(files listing, desired []byte) (changed []string, err error) {
	conf, err := Decode(desired)
	if err != nil {
		return nil, err
	}
	targets, usedByRuntime := n.listTargets(files)
	for _, f := range targets {
		chain := n.planChain(files, f, conf, f.name == usedByRuntime)
		content, err := mergeChain(desired, f.content, n.ownPluginMatcher(f.content), chain)
		if err != nil {
			return changed, err
		}
		if n.isIstiosCopy(f) {
			err = f.rewrite(n.dir, content)
		} else {
			err = WriteFileIfChanged(filepath.Join(n.dir, f.name), content, confFileMode)
		}
		if err != nil {
			return changed, err
		}
		if !bytes.Equal(content, f.content) {
			changed = append(changed, f.name)
		}
	}
	if front := files.findByName(n.frontName); front.conf != nil && !n.needsFrontFile(files) {
		err = removeFile(n.dir, n.frontName)
	}
	return changed, err
}

// removeFiles removes the network from the node, and leaves a configuration with which pods start. Istio's copy
// gets the node's next network, so that pods stay in the mesh. There is advice if Istio's installer
// has used one of the files: it waits for that file until it restarts.
func (n network) removeFiles(files listing) (advice string, err error) {
	// The main file goes first, because Istio's installer would copy it again.
	if err := errors.Join(removeFile(n.dir, n.mainName), removeFile(n.dir, n.frontName)); err != nil {
		return "", err
	}
	// If Istio's installer has chained its plugin into a file of Holdfast, it no longer maintains a copy.
	copyIsAbandoned := files.findByName(n.mainName).hasChainedByInstaller(istioPlugin) ||
		files.findByName(n.frontName).hasChainedByInstaller(istioPlugin)
	next := files.find(func(f confFile) bool { return !n.isIn(f) && f.canBeDefaultNetwork() })
	for _, f := range files {
		hasIstio := f.hasChainedByInstaller(istioPlugin)
		isMaintainedByIstio := hasIstio && !copyIsAbandoned && !n.binaries.isMissing(istioPlugin)
		switch {
		case !n.isIn(f):
			err = errors.Join(err, n.removeUninstalledMeshes(f))
			continue
		case n.isIstiosCopy(f) && isMaintainedByIstio && next.name != "":
			plugins := slices.DeleteFunc(slices.Clone(pluginsOf(next.conf)), func(p any) bool { return typeOf(p) == istioPlugin })
			err = errors.Join(err, f.rewriteAsList(n.dir, networkLevelSettings(next.conf), append(plugins, f.findPlugin(istioPlugin))))
		default:
			err = errors.Join(err, removeFile(n.dir, f.name))
		}
		if hasIstio {
			advice = istioRestartAdvice
		}
	}
	return advice, err
}

// removeUninstalledMeshes removes the plugins without a binary that meshes have left in another program's file.
// Istio forgets its plugin there when it moves to a file of Holdfast, and no pod would start with that file.
func (n network) removeUninstalledMeshes(f confFile) error {
	isLeftOver := func(p any) bool {
		return isMeshPlugin(p) && f.hasChainedByInstaller(typeOf(p)) && n.binaries.isMissing(typeOf(p))
	}
	if !slices.ContainsFunc(pluginsOf(f.conf), isLeftOver) {
		return nil
	}
	if f.isNamedAfterIstio() && n.binaries.isMissing(istioPlugin) {
		return removeFile(n.dir, f.name)
	}
	return f.rewriteAsList(n.dir, maps.Clone(f.conf), slices.DeleteFunc(slices.Clone(pluginsOf(f.conf)), isLeftOver))
}

// rewriteAsList puts the plugins into conf, and rewrites the file with it.
func (f confFile) rewriteAsList(dir string, conf map[string]any, plugins []any) error {
	conf["plugins"] = plugins
	content, err := json.MarshalIndent(conf, "", "  ")
	if err != nil {
		return err
	}
	return f.rewrite(dir, content)
}
