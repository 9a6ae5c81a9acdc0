package cniconf

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// MultusFirstSince reports whether the configuration that a runtime takes from dir calls some Multus. That has been so at
// least since the returned time, which is the last change of this file or of the directory's list of files.
func MultusFirstSince(dir string) (since time.Time, isFirst bool, err error) {
	files, err := listFiles(dir)
	if len(files) == 0 || findMultus(files[0].conf) == nil {
		return since, false, err
	}
	ofFile, errOfFile := os.Stat(filepath.Join(dir, files[0].name))
	ofDir, errOfDir := os.Stat(dir)
	if err := errors.Join(errOfFile, errOfDir); err != nil {
		return since, false, err
	}
	return slices.MaxFunc([]time.Time{ofFile.ModTime(), ofDir.ModTime()}, time.Time.Compare), true, nil
}

// MayCallMultus reports whether a configuration calls some Multus, or cannot be decoded.
func MayCallMultus(content []byte) bool {
	conf, err := Decode(content)
	return err != nil || findMultus(conf) != nil
}

// HasNetworkWithoutMultus reports whether dir has a configuration that the runtime could use in the place of Multus'.
func HasNetworkWithoutMultus(dir string) bool {
	files, _ := listFiles(dir) // A runtime finds nothing in such a directory either.
	return slices.ContainsFunc(files, confFile.canBeDefaultNetwork)
}
