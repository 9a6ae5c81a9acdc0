package install

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/network/cniconf"
)

// installedPluginsName is the file in the node's directory of plugins that has the checksums of the reference
// plugins that Holdfast has put there.
const installedPluginsName = ".holdfast-plugins.json"

// CopyReferencePlugins copies each plugin of the directory from into binDir if it is missing there, or if
// Holdfast has installed that very file. It returns the names of the plugins that it has written.
func CopyReferencePlugins(from, binDir string) (written []string, err error) {
	entries, err := os.ReadDir(from)
	if err != nil {
		return nil, fmt.Errorf("list the reference plugins: %w", err)
	}
	recordPath := filepath.Join(binDir, installedPluginsName)
	installed := readInstalledPlugins(recordPath)
	for _, entry := range entries {
		name := entry.Name()
		wanted, err := checksum(filepath.Join(from, name))
		if err != nil {
			return written, err
		}
		found, isAvailable := findPlugin(filepath.Join(binDir, name), installed[name])
		if !isAvailable || found == wanted {
			continue
		}
		// The record comes first and has both checksums, so the file is Holdfast's wherever this is interrupted.
		installed[name] = slices.DeleteFunc([]string{found, wanted}, func(sum string) bool { return sum == "" })
		record, err := json.Marshal(installed)
		if err == nil {
			err = cniconf.WriteFile(recordPath, bytes.NewReader(record), 0o644)
		}
		if err == nil {
			err = copyProgram(filepath.Join(from, name), filepath.Join(binDir, name))
		}
		if err != nil {
			return written, err
		}
		written = append(written, name)
	}
	return written, nil
}

// readInstalledPlugins returns the recorded checksums by the names of plugins. Without a readable record, every
// plugin on the node is another's.
func readInstalledPlugins(path string) map[string][]string {
	var installed map[string][]string
	if record, err := os.ReadFile(path); err != nil || json.Unmarshal(record, &installed) != nil || installed == nil {
		return map[string][]string{}
	}
	return installed
}

// findPlugin reports whether Holdfast may write to path, and returns the checksum of its own file there. A link is
// another's, also if its target cannot be seen from this container.
func findPlugin(path string, ownSums []string) (sum string, isAvailable bool) {
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() || len(ownSums) == 0 {
		return "", errors.Is(err, fs.ErrNotExist)
	}
	sum, err = checksum(path)
	return sum, err == nil && slices.Contains(ownSums, sum)
}

func checksum(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, f)
	return hex.EncodeToString(hash.Sum(nil)), err
}

// copyProgram replaces a program atomically, without holding it in memory.
func copyProgram(from, to string) error {
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	defer f.Close()
	return cniconf.WriteFile(to, f, 0o755)
}
