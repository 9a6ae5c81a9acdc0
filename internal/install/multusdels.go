package install

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/invoke"

	"github.com/holdfast-ipam/holdfast/internal/network/cniconf"
)

// endedSandboxLifetime is for how long the DEL of a sandbox is repeated. No pod waits for that.
const endedSandboxLifetime = time.Hour

// repeatDroppedDELs sends a DEL for each sandbox that is gone and of which Multus still has a record. The thick plugin
// answers every DEL with success, also if a network has failed it or if the daemon is down, so no runtime repeats one.
// The IPAM would keep the address.
//
// The daemon keeps a record until a DEL succeeds. That may never happen, so old records are removed.
func (p *multusPlugin) repeatDroppedDELs(ctx context.Context, request map[string]any, now time.Time) {
	attachments, err := libcni.NewCNIConfigWithCacheDir(nil, p.Daemon.CacheDir, nil).GetCachedAttachments("")
	records, listErr := os.ReadDir(p.Daemon.CacheDir)
	if err := errors.Join(err, listErr); err != nil {
		p.Log.Warn("Multus' records of sandboxes cannot be read", "err", err)
		return
	}
	bySandbox := map[string][]*libcni.NetworkAttachment{}
	for _, a := range attachments {
		bySandbox[a.ContainerID] = append(bySandbox[a.ContainerID], a)
	}
	since := p.endedSince
	p.endedSince = map[string]time.Time{}
	for _, record := range records {
		id := record.Name()
		left := bySandbox[id] // A sandbox whose ADD has failed has none.
		if record.IsDir() || len(left) > 0 && !p.Daemon.isGone(left[0].NetNS) {
			continue
		}
		p.endedSince[id] = now
		if began, ok := since[id]; ok {
			p.endedSince[id] = began
		}
		switch {
		case now.Sub(p.endedSince[id]) > endedSandboxLifetime:
			p.Log.Warn("gave up the DEL of a sandbox that is gone", "container", id, "err", os.Remove(filepath.Join(p.Daemon.CacheDir, id)))
		case len(left) > 0 && !p.Daemon.hadDevice(id):
			p.repeatDEL(ctx, request, left)
		}
	}
}

// repeatDEL sends the DEL of the sandbox of which these attachments are left.
func (p *multusPlugin) repeatDEL(ctx context.Context, request map[string]any, left []*libcni.NetworkAttachment) {
	const firstInterface = "eth0"
	request = maps.Clone(request)
	request[cniconf.KeepRecordKey] = true
	if i := slices.IndexFunc(left, func(a *libcni.NetworkAttachment) bool { return a.IfName == firstInterface }); i >= 0 {
		request["runtimeConfig"] = left[i].CapabilityArgs // The plugin portmap needs the pod's host ports.
	}
	id := left[0].ContainerID
	if err := p.call(ctx, request, invoke.Args{Command: "DEL", ContainerID: id, IfName: firstInterface, PluginArgs: left[0].CniArgs}); err != nil {
		p.Log.Warn("a repeated DEL has failed", "container", id, "err", err)
	} else {
		p.Log.Info("repeated the DEL of a sandbox that is gone", "container", id)
	}
}

// isGone reports whether a network namespace was in the runtime's directory, and is no longer.
func (d MultusDaemon) isGone(netns string) bool {
	// /var/run is a link to /run.
	isVisible := strings.TrimPrefix(filepath.Dir(netns), "/var") == strings.TrimPrefix(filepath.Clean(d.NetnsDir), "/var")
	_, err := os.Lstat(filepath.Join(d.NetnsDir, filepath.Base(netns)))
	return isVisible && errors.Is(err, fs.ErrNotExist)
}

// hadDevice reports whether a sandbox may have had a device. A late DEL would reset it in the pod that has it now.
func (d MultusDaemon) hadDevice(sandbox string) bool {
	networks, err := os.ReadFile(filepath.Join(d.CacheDir, sandbox))
	return err != nil || bytes.Contains(networks, []byte(`"deviceID"`))
}
