package cniconf

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

const (
	// confFileMode is the permission of a configuration file. Only the runtime needs to read it.
	confFileMode = 0o600
	// holdfastPluginsJSONKey is a JSON key in a conflist. Its value lists the types of the plugins that
	// Holdfast has put in the conflist. Container runtimes ignore the key.
	holdfastPluginsJSONKey = "holdfast.dev/plugins"
	// holdfastFileJSONKey is a JSON key in a conflist. Its value is the name of the file that Holdfast has
	// written, so a file with another name is a copy.
	holdfastFileJSONKey = "holdfast.dev/file"
	// ciliumBackupSuffix is the suffix with which Cilium renames the configuration files of other programs.
	ciliumBackupSuffix = ".cilium_bak"
	// recentCiliumRenameWindow is how long Cilium's renaming of a configuration file counts as recent.
	recentCiliumRenameWindow = 2 * time.Minute
)

// EnsureConfList writes a conflist of Holdfast to path, unless the file already contains it. Plugins that other
// programs have added are kept. EnsureConfList reports whether the content had to change.
func EnsureConfList(path string, list []byte) (changed bool, err error) {
	conf, err := Decode(list)
	if err != nil {
		return false, err
	}
	if list, err = encodeOwnConfList(conf, filepath.Base(path)); err != nil {
		return false, err
	}
	found, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	content, err := mergeThirdPartyPlugins(list, found, holdfastPluginMatcher(found))
	if err != nil {
		return false, err
	}
	return !bytes.Equal(content, found), WriteFileIfChanged(path, content, confFileMode)
}

// encodeOwnConfList marks a conflist as the content of Holdfast's file with this name, and encodes it.
func encodeOwnConfList(conf map[string]any, name string) ([]byte, error) {
	conf[holdfastPluginsJSONKey], conf[holdfastFileJSONKey] = pluginTypes(pluginsOf(conf)), name
	return json.MarshalIndent(conf, "", "  ")
}

// holdfastPluginMatcher returns a function that reports whether a plugin type in the conflist is Holdfast's. If
// the conflist lacks holdfastPluginsJSONKey, another program has overwritten it, and none of its plugins is kept as foreign.
func holdfastPluginMatcher(list []byte) func(plugin string) bool {
	conf, _ := Decode(list)
	named, ok := conf[holdfastPluginsJSONKey].([]any)
	return func(plugin string) bool { return !ok || slices.Contains(named, any(plugin)) }
}

func pluginTypes(plugins []any) (types []any) {
	for _, p := range plugins {
		settings, _ := p.(map[string]any)
		types = append(types, settings["type"])
	}
	return types
}

// RecentlyRenamedByCilium reports whether Cilium has recently renamed the file at path. Cilium keeps renaming
// every configuration file but its own, unless it is configured with cni.exclusive=false.
func RecentlyRenamedByCilium(path string) bool {
	info, err := os.Stat(path + ciliumBackupSuffix)
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && time.Since(time.Unix(stat.Ctim.Unix())) < recentCiliumRenameWindow
}

// WriteFileIfChanged writes a file atomically, unless it has this content and mode already.
func WriteFileIfChanged(path string, content []byte, mode os.FileMode) error {
	if info, err := os.Stat(path); err == nil && info.Mode() == mode {
		if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, content) {
			return nil
		}
	}
	return WriteFile(path, bytes.NewReader(content), mode)
}

// WriteFile writes a file atomically.
func WriteFile(path string, content io.Reader, mode os.FileMode) (err error) {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return fmt.Errorf("install %s: %w", path, err)
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("install %s: %w", path, errors.Join(err, os.Remove(f.Name())))
		}
	}()
	_, err = io.Copy(f, content)
	if err := errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}
