package coordinator

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/containernetworking/cni/pkg/types"
)

// portmapPlugin is the reference CNI plugin that forwards host ports to a pod. The coordinator runs portmap
// itself, if it is installed, for two reasons. First, forwarding on an underlay network needs the
// coordinator's routes from the node to the pod. Second, if the network configuration listed portmap, no pod
// could start on a node that lacks that plugin.
const portmapPlugin = "portmap"

// runtimeConfig holds the pod's host ports. The runtime passes them to a plugin that declares the capability
// portMappings.
type runtimeConfig struct {
	PortMappings []json.RawMessage `json:"portMappings,omitempty"`
}

// portMapConf is the network configuration that the coordinator passes to portmap.
type portMapConf struct {
	CNIVersion    string        `json:"cniVersion"`
	Name          string        `json:"name"`
	Type          string        `json:"type"`
	RuntimeConfig runtimeConfig `json:"runtimeConfig"`
	PrevResult    types.Result  `json:"prevResult,omitempty"`
}

// runPortmap runs a CNI verb of portmap. It does nothing for a pod without host ports, or on a node without
// that plugin.
func (c *networkConfig) runPortmap(ctx context.Context, verb string, prev types.Result) error {
	path := pluginPath(portmapPlugin)
	if len(c.RuntimeConfig.PortMappings) == 0 || path == "" {
		return nil
	}
	conf, err := json.Marshal(portMapConf{CNIVersion: c.CNIVersion, Name: c.Name, Type: portmapPlugin, RuntimeConfig: c.RuntimeConfig, PrevResult: prev})
	if err != nil {
		return fmt.Errorf("encode the configuration of plugin %s: %w", portmapPlugin, err)
	}
	// The CNI library's package invoke is avoided: it would link an HTTP client into this binary, which
	// starts for every pod.
	plugin := exec.CommandContext(ctx, path)
	plugin.Env = append(os.Environ(), "CNI_COMMAND="+verb)
	plugin.Stdin = bytes.NewReader(conf)
	answer, err := plugin.Output()
	if err == nil {
		return nil
	}
	var cniErr types.Error
	if json.Unmarshal(answer, &cniErr) == nil && cniErr.Msg != "" {
		err = &cniErr
	}
	return fmt.Errorf("forward the pod's host ports with plugin %s: %w", portmapPlugin, err)
}

// pluginPath searches CNI_PATH for a plugin (CNI spec, section 2), and returns its path or "".
func pluginPath(name string) string {
	for _, dir := range filepath.SplitList(os.Getenv("CNI_PATH")) {
		path := filepath.Join(dir, name)
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			return path
		}
	}
	return ""
}
