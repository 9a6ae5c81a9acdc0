package coordinator

import (
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/holdfast-ipam/holdfast/cni"
)

// RequestsDir returns the directory in which ADDs save their requests, beside the agent's socket. The
// directory is on a tmpfs, so a reboot clears it along with the sandboxes.
func RequestsDir(socket string) string { return filepath.Join(filepath.Dir(socket), "coordinator") }

// savedAddRequest is the stored form of an ADD's request, from which [Upkeep] plans the interface again. It
// contains user input, so [parseConfig] validates it like a configuration from the runtime.
type savedAddRequest struct {
	// Config is the network configuration with prevResult.
	Config json.RawMessage `json:"config"`
	// Answer holds the settings that the agent returned during the ADD.
	Answer cni.Coordination `json:"answer"`
	// Addrs are the addresses that the interface had during the ADD.
	Addrs []netip.Addr `json:"addrs"`
}

// requestFile is a file with a saved request. Its name consists of the inode of the pod's network namespace,
// the container ID and the interface name, joined by colons, which none of them contains.
type requestFile struct{ path, netnsInode, containerID, ifName string }

// listRequestFiles returns the files of saved ADD requests in dir for which match returns true. It returns
// nil if dir does not exist.
func listRequestFiles(dir string, match func(requestFile) bool) (files []requestFile) {
	entries, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer entries.Close()
	names, _ := entries.Readdirnames(0)
	for _, name := range names {
		inode, attachment, _ := strings.Cut(name, ":")
		containerID, ifName, complete := strings.Cut(attachment, ":")
		if !complete {
			continue // An ADD is writing this file, or was killed meanwhile.
		}
		if f := (requestFile{dir + "/" + name, inode, containerID, ifName}); match(f) {
			files = append(files, f)
		}
	}
	return files
}

// save writes the request of an ADD to its file, atomically. The caller holds the locks of the pod and the node.
func (r *planInput) save(socket string, stdin []byte, pod *netnsHandle) error {
	text, err := json.Marshal(savedAddRequest{Config: stdin, Answer: *r.agentSettings, Addrs: r.pod.link(r.ifName).globalIPs()})
	if err != nil {
		return err
	}
	dir, netns := RequestsDir(socket), pod.inode()
	// A pod that ended without a DEL may have left files with the same inode number.
	removeRequestFiles(dir, func(f requestFile) bool { return f.netnsInode == netns && f.containerID != r.containerID })
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	partial := filepath.Join(dir, "partial-"+netns)
	if err := os.WriteFile(partial, text, 0o600); err != nil {
		return err
	}
	return os.Rename(partial, filepath.Join(dir, strings.Join([]string{netns, r.containerID, r.ifName}, ":")))
}

// removeRequestFiles ignores errors. A leftover file is harmless, because its pod's namespace is gone.
func removeRequestFiles(dir string, match func(requestFile) bool) {
	for _, f := range listRequestFiles(dir, match) {
		_ = os.Remove(f.path)
	}
}

func (f requestFile) read() (s savedAddRequest, err error) {
	text, err := os.ReadFile(f.path)
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	return s, err
}
