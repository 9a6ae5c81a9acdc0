package cniconf

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Directory is the container runtime's CNI configuration directory on a node on which Holdfast is installed.
type Directory struct {
	path string
	// conflists holds the content of Holdfast's .conflist files by path, without plugins that other programs
	// have added.
	conflists map[string][]byte
}

// OpenDirectory finds Holdfast's .conflist files in a directory, and remembers their content.
func OpenDirectory(path string) (*Directory, error) {
	d := &Directory{path: path, conflists: make(map[string][]byte)}
	paths, err := filepath.Glob(filepath.Join(path, "*.conflist"))
	for _, p := range paths {
		content, failed := os.ReadFile(p)
		conf, unreadable := Decode(content)
		if failed != nil || unreadable != nil || conf[holdfastPluginsJSONKey] == nil {
			continue // The file is another program's, or the runtime cannot read it either.
		}
		conf["plugins"], _ = splitPluginsByOwner(pluginsOf(conf), holdfastPluginMatcher(content))
		if content, failed = json.Marshal(conf); failed == nil {
			d.conflists[p] = content
		}
	}
	return d, err
}

// RestoreConfLists rewrites each of Holdfast's .conflist files that is missing or was changed, and returns their
// names. It skips a file that Cilium keeps disabling by renaming it: [Directory.CiliumRenameWarning] reports that.
func (d *Directory) RestoreConfLists() (restored []string, err error) {
	for _, path := range slices.Sorted(maps.Keys(d.conflists)) {
		if _, missing := os.Stat(path); missing != nil && RecentlyRenamedByCilium(path) {
			continue
		}
		changed, failed := EnsureConfList(path, d.conflists[path])
		if err = errors.Join(err, failed); changed {
			restored = append(restored, filepath.Base(path))
		}
	}
	return restored, err
}

// CiliumRenameWarning returns a warning for the administrator if Cilium has recently disabled the CNI
// configuration file of Holdfast or Multus by renaming it. Otherwise it returns "".
func (d *Directory) CiliumRenameWarning() string {
	moved, _ := filepath.Glob(filepath.Join(d.path, "00-multus.conf*"+ciliumBackupSuffix))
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
