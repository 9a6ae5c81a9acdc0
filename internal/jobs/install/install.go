// Package install copies the CNI plugins and a configuration list to the directories of a
// node's container runtime.
package install

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/containernetworking/cni/libcni"

	"github.com/holdfast-ipam/holdfast/internal/cniconf"
)

// Options are the files to install and their directories.
type Options struct {
	// Binary is the plugin binary. It is copied into BinDir under each of
	// Names, because a plugin knows its role by its name.
	Binary string
	BinDir string
	Names  []string
	// Conf, if set, is a CNI configuration list that is copied into ConfDir as ConfName.
	// Otherwise the file of an earlier installation is removed: the runtime would use it.
	Conf     string
	ConfDir  string
	ConfName string
}

// Plugins returns the names under which the plugin binary is installed. Network configurations
// name them as types, and the binary (command holdfast-cni) acts by its name.
func Plugins() []string { return []string{"spiderpool", "coordinator", "ifacer", "holdfast-quiet"} }

// Run installs the files. Each is replaced atomically, and left alone if it is up to date. The
// configuration list gets the plugins portmap and bandwidth if the node has them, and keeps those
// that other programs have added. It comes last: with it, the runtime reports the node's network as ready.
func Run(o Options) error {
	binary, err := os.ReadFile(o.Binary)
	if err != nil {
		return fmt.Errorf("read the plugin: %w", err)
	}
	for _, name := range o.Names {
		if err := cniconf.Write(filepath.Join(o.BinDir, name), binary, 0o755); err != nil {
			return err
		}
	}
	switch {
	case o.ConfDir == "":
		return nil
	case o.Conf == "":
		return remove(filepath.Join(o.ConfDir, o.ConfName))
	}
	conf, err := os.ReadFile(o.Conf)
	if err != nil {
		return fmt.Errorf("read the configuration list: %w", err)
	}
	if err := validate(conf); err != nil {
		return fmt.Errorf("configuration list %s: %w", o.Conf, err)
	}
	if conf, err = complete(conf, has(o.BinDir)); err != nil {
		return err
	}
	_, err = cniconf.KeepList(filepath.Join(o.ConfDir, o.ConfName), conf)
	return err
}

// validate refuses a configuration list with which every pod start would fail.
func validate(conf []byte) error {
	if !json.Valid(conf) {
		return errors.New("it is not valid JSON")
	}
	list, err := libcni.NetworkConfFromBytes(conf)
	if err == nil && len(list.Plugins) == 0 {
		err = errors.New("it has no plugins")
	}
	return err
}

func remove(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove the configuration list of an earlier installation: %w", err)
	}
	return nil
}
