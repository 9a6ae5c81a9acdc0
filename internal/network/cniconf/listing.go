package cniconf

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// confFile is a configuration file in the runtime's CNI configuration directory.
type confFile struct {
	name    string
	content []byte
	conf    map[string]any
	mode    fs.FileMode
}

// listing holds the configuration files of a directory, sorted by name. The runtime uses the first.
type listing []confFile

// listFiles reads the configuration files of a directory. It leaves out the files that it cannot read or
// decode, because their owners may be writing or removing them.
func listFiles(dir string) (files listing, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list the CNI configurations: %w", err)
	}
	for _, e := range entries {
		if ext := filepath.Ext(e.Name()); ext != ".conf" && ext != ".conflist" {
			continue
		}
		path := filepath.Join(dir, e.Name())
		info, statErr := os.Stat(path)
		content, readErr := os.ReadFile(path)
		if conf, decodeErr := Decode(content); errors.Join(statErr, readErr, decodeErr) == nil {
			files = append(files, confFile{name: e.Name(), content: content, conf: conf, mode: info.Mode().Perm()})
		}
	}
	return files, nil
}

// find returns the first file that matches. The file has no name if none matches.
func (l listing) find(matches func(confFile) bool) confFile {
	if i := slices.IndexFunc(l, matches); i >= 0 {
		return l[i]
	}
	return confFile{}
}

// findByName returns the file with this name. The file has no content if it is not listed.
func (l listing) findByName(name string) confFile {
	f := l.find(func(f confFile) bool { return f.name == name })
	f.name = name
	return f
}

// findPlugin returns the settings of the file's plugin of this type, or nil.
func (f confFile) findPlugin(pluginType string) map[string]any {
	return findPlugin(f.conf, func(t string) bool { return t == pluginType })
}

func findPlugin(conf map[string]any, hasType func(pluginType string) bool) map[string]any {
	for _, p := range pluginsOf(conf) {
		if settings, _ := p.(map[string]any); hasType(typeOf(p)) {
			return settings
		}
	}
	return nil
}

// isNamedAfterIstio reports whether the file's name marks it as one that Istio's installer has created.
func (f confFile) isNamedAfterIstio() bool { return strings.Contains(f.name, "istio") }

// rewrite replaces the content of a file that belongs to another program, and keeps the file's mode.
func (f confFile) rewrite(dir string, content []byte) error {
	if bytes.Equal(content, f.content) {
		return nil
	}
	return WriteFileIfChanged(filepath.Join(dir, f.name), content, f.mode)
}

func removeFile(dir, name string) error {
	if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove a CNI configuration: %w", err)
	}
	return nil
}

func typeOf(plugin any) string {
	settings, _ := plugin.(map[string]any)
	name, _ := settings["type"].(string)
	return name
}
