package install

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/containernetworking/cni/libcni"

	"github.com/holdfast-ipam/holdfast/internal/network/cniconf"
)

// Options are the files to install and their directories.
type Options struct {
	// Binary is the path of the plugin binary. It is copied into BinDir once for each of Names, because the
	// binary chooses its role by its file name.
	Binary string
	BinDir string
	Names  []string
	// Conf is the path of a CNI configuration list, which is copied into ConfDir as ConfName. If Conf is
	// empty, the list of an earlier installation is removed, because the runtime would still use it.
	Conf     string
	ConfDir  string
	ConfName string
	// Warnings receives a line for each problem of the node's configurations. It may be nil.
	Warnings io.Writer
}

func (o Options) warn(problem string) {
	if problem != "" && o.Warnings != nil {
		fmt.Fprintln(o.Warnings, problem)
	}
}

// PluginNames returns the names under which the plugin binary is installed. CNI configurations use these names as
// "type", and the binary (command holdfast-cni) chooses its role by its file name.
func PluginNames() []string { return []string{"spiderpool", "coordinator", "ifacer", "holdfast-quiet"} }

// CopyPluginsAndConfList installs the plugin binaries and the CNI configuration list. Each file is replaced
// atomically, and only if it has changed. The list gets the plugins portmap and bandwidth if the node has
// them, and keeps plugins that other programs have added. The list is written last, because the container
// runtime reports the node's network as ready as soon as the list exists.
func CopyPluginsAndConfList(o Options) error {
	binary, err := os.ReadFile(o.Binary)
	if err != nil {
		return fmt.Errorf("read the plugin: %w", err)
	}
	for _, name := range o.Names {
		if err := cniconf.WriteFileIfChanged(filepath.Join(o.BinDir, name), binary, 0o755); err != nil {
			return err
		}
	}
	switch {
	case o.ConfDir == "":
		return nil
	case o.Conf == "":
		advice, err := cniconf.RemoveConfList(filepath.Join(o.ConfDir, o.ConfName), o.BinDir)
		o.warn(advice)
		return err
	}
	conf, err := os.ReadFile(o.Conf)
	if err != nil {
		return fmt.Errorf("read the configuration list: %w", err)
	}
	if err := validateConfList(conf); err != nil {
		return fmt.Errorf("configuration list %s: %w", o.Conf, err)
	}
	if conf, err = addOptionalPlugins(conf, newPluginInstalledCheck(o.BinDir)); err != nil {
		return err
	}
	if _, err := cniconf.EnsureConfList(filepath.Join(o.ConfDir, o.ConfName), conf); err != nil {
		return err
	}
	// The container node-network chains the plugins of meshes, because it can also remove them again.
	dir, err := cniconf.OpenDirectory(o.ConfDir, o.BinDir)
	if err != nil {
		return err
	}
	if problem := dir.Warning(); problem != "" {
		o.warn("unless the container node-network repairs it: " + problem)
	}
	return nil
}

// validateConfList rejects a configuration list that would make every pod start fail.
func validateConfList(conf []byte) error {
	if !json.Valid(conf) {
		return errors.New("it is not valid JSON")
	}
	list, err := libcni.NetworkConfFromBytes(conf)
	if err == nil && len(list.Plugins) == 0 {
		err = errors.New("it has no plugins")
	}
	return err
}
