package nodeinfo

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
)

// maxFileBytes limits a CNI configuration that is read.
const maxFileBytes = 1 << 20

// Node is what `holdfast describe-node` prints.
type Node struct {
	Links Links `json:"links"`
	// Routes has the routes of all tables, up to a limit, and Rules the rules that choose among the tables.
	Routes []string `json:"routes,omitempty"`
	Rules  []string `json:"rules,omitempty"`
	// Configurations has the files of the runtime's directory by name. A file that is no CNI configuration may be a
	// credential, and has the value nil.
	Configurations map[string]any `json:"configurations,omitempty"`
	// Plugins has the sizes of the CNI plugins by name.
	Plugins map[string]int64 `json:"plugins,omitempty"`
	// Missing says what could not be read.
	Missing []string `json:"missing,omitempty"`
}

// AddCNIFiles adds the configurations and the plugins in two directories.
func (n *Node) AddCNIFiles(confDir, binDir string) {
	n.Configurations, n.Plugins = map[string]any{}, map[string]int64{}
	configurations, errConf := os.ReadDir(confDir)
	for _, file := range configurations {
		n.Configurations[file.Name()] = nil
		if slices.Contains([]string{".conf", ".conflist", ".json"}, filepath.Ext(file.Name())) {
			text, err := readLimited(filepath.Join(confDir, file.Name()))
			n.noteMissing(err)
			n.Configurations[file.Name()] = WithoutSecrets(text)
		}
	}
	plugins, errBin := os.ReadDir(binDir)
	for _, file := range plugins {
		if info, err := file.Info(); err == nil {
			n.Plugins[file.Name()] = info.Size()
		}
	}
	n.noteMissing(errors.Join(errConf, errBin))
}

func (n *Node) noteMissing(err error) {
	if err != nil {
		n.Missing = append(n.Missing, err.Error())
	}
}

func readLimited(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, maxFileBytes))
}
