package install

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/invoke"
)

// repeatDroppedDELs sends a DEL for each sandbox that is gone and of which Multus still has a record. The thick
// plugin answers a DEL with success while its daemon is down, as after a boot, and CRI-O never repeats it. The
// IPAM of the cluster's own network would keep the address.
func (p *multusPlugin) repeatDroppedDELs(ctx context.Context, request map[string]any) {
	attachments, err := libcni.NewCNIConfigWithCacheDir(nil, p.Daemon.CacheDir, nil).GetCachedAttachments("")
	if err != nil {
		p.Log.Warn("Multus' records of sandboxes cannot be read", "err", err)
		return
	}
	for _, a := range attachments {
		if !p.Daemon.awaitsDEL(a) {
			continue
		}
		request = maps.Clone(request)
		request["runtimeConfig"] = a.CapabilityArgs // The plugin portmap needs the pod's host ports.
		if err := p.call(ctx, request, invoke.Args{Command: "DEL", ContainerID: a.ContainerID, IfName: a.IfName, PluginArgs: a.CniArgs}); err != nil {
			p.Log.Warn("a repeated DEL has failed", "container", a.ContainerID, "err", err)
		} else {
			p.Log.Info("repeated the DEL of a sandbox that is gone", "container", a.ContainerID)
		}
	}
}

// awaitsDEL reports whether an attachment is the first interface of a sandbox that has ended without a DEL. A
// sandbox with a device is left out, because a late DEL would reset that device in the pod that has it now.
func (d MultusDaemon) awaitsDEL(a *libcni.NetworkAttachment) bool {
	// /var/run is a link to /run.
	isVisible := strings.TrimPrefix(filepath.Dir(a.NetNS), "/var") == strings.TrimPrefix(filepath.Clean(d.NetnsDir), "/var")
	if a.IfName != "eth0" || !isVisible {
		return false
	}
	if _, err := os.Lstat(filepath.Join(d.NetnsDir, filepath.Base(a.NetNS))); !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	networks, err := os.ReadFile(filepath.Join(d.CacheDir, a.ContainerID))
	return err == nil && !bytes.Contains(networks, []byte(`"deviceID"`))
}
