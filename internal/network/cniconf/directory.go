package cniconf

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// ownFrontName is the name of the front file (see network) of Holdfast's own conflist.
const ownFrontName = "00-0-holdfast.conflist"

// Directory is the container runtime's CNI configuration directory on a node on which Holdfast is installed.
type Directory struct {
	path     string
	binaries meshBinaries
	// conflists holds the content of Holdfast's .conflist files by path, without plugins that other programs
	// have added.
	conflists map[string][]byte
}

// OpenDirectory finds Holdfast's .conflist files in a directory, and remembers their content. binDir is the
// node's directory of CNI plugins, which need not be mounted.
func OpenDirectory(path, binDir string) (*Directory, error) {
	d := &Directory{path: path, binaries: meshBinaries{dir: binDir}, conflists: make(map[string][]byte)}
	files, err := listFiles(path)
	if errors.Is(err, os.ErrNotExist) {
		return d, nil
	}
	for _, f := range files {
		if f.conf[holdfastPluginsJSONKey] == nil || !f.isOriginal() {
			continue
		}
		f.conf["plugins"], _ = splitPluginsByOwner(pluginsOf(f.conf), holdfastPluginMatcher(f.content))
		if content, failed := encodeOwnConfList(f.conf, f.name); failed == nil {
			d.conflists[filepath.Join(path, f.name)] = content
		}
	}
	return d, err
}

// isOriginal reports whether a conflist of Holdfast is in the file to which Holdfast has installed it.
func (f confFile) isOriginal() bool { return f.conf[holdfastFileJSONKey] == f.name }

// newOwnNetwork returns the network whose main file is Holdfast's conflist at path.
func newOwnNetwork(path string, binaries *meshBinaries) network {
	name := filepath.Base(path)
	return network{
		dir: filepath.Dir(path), mainName: name, frontName: ownFrontName, binaries: binaries, ownPluginMatcher: holdfastPluginMatcher,
		isCopy: func(f confFile) bool { return f.conf[holdfastPluginsJSONKey] != nil && !f.isOriginal() },
	}
}

// RestoreConfLists rewrites each of Holdfast's .conflist files that is missing or was changed, and returns the
// names of the files that it has written. It also sees to it that the runtime calls both Holdfast's conflist and
// the plugins of meshes. It skips a file that Cilium keeps disabling by renaming it:
// [Directory.CiliumRenameWarning] reports that.
func (d *Directory) RestoreConfLists() (restored []string, err error) {
	for i, path := range slices.Sorted(maps.Keys(d.conflists)) {
		if _, missing := os.Stat(path); missing != nil && RecentlyRenamedByCilium(path) {
			continue
		}
		if i > 0 { // The runtime never uses this file, which remains from another cni.confName.
			changed, failed := EnsureConfList(path, d.conflists[path])
			if err = errors.Join(err, failed); changed {
				restored = append(restored, filepath.Base(path))
			}
			continue
		}
		files, failed := listFiles(d.path)
		if failed == nil {
			restored, failed = newOwnNetwork(path, &d.binaries).writeFiles(files, d.conflists[path])
		}
		err = errors.Join(err, failed)
	}
	return restored, err
}

// RemoveConfList removes Holdfast's conflist at path and its copies, if it was installed. It returns what the
// administrator has to do next, or "".
func RemoveConfList(path, binDir string) (advice string, err error) {
	n := newOwnNetwork(path, &meshBinaries{dir: binDir})
	files, err := listFiles(n.dir)
	if err != nil || !slices.ContainsFunc(files, n.isIn) {
		return "", removeFile(n.dir, n.mainName)
	}
	return n.removeFiles(files)
}

// Warning describes a problem of the node's configurations that Holdfast cannot repair, or returns "".
func (d *Directory) Warning() string {
	if warning := d.CiliumRenameWarning(); warning != "" {
		return warning
	}
	files, _ := listFiles(d.path) // RestoreConfLists reports an unreadable directory if Holdfast has files there.
	return describeProblem(files, &d.binaries, len(d.conflists) > 0)
}

// CiliumRenameWarning returns a warning for the administrator if Cilium has recently disabled the CNI
// configuration file of Holdfast or Multus by renaming it. Otherwise it returns "".
func (d *Directory) CiliumRenameWarning() string {
	moved, _ := filepath.Glob(filepath.Join(d.path, MultusConfName+"*"+ciliumBackupSuffix))
	for path := range d.conflists {
		moved = append(moved, path+ciliumBackupSuffix)
	}
	slices.Sort(moved)
	for _, path := range moved {
		if path = strings.TrimSuffix(path, ciliumBackupSuffix); RecentlyRenamedByCilium(path) {
			return fmt.Sprintf("Cilium moves %s out of the way, so pods start in its network instead of theirs. "+
				"Set cni.exclusive=false in Cilium's chart, and replace these pods", path)
		}
	}
	return ""
}
