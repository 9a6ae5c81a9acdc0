package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// netnsDir is the directory in which the runtime keeps one file for the network namespace of each sandbox.
// containerd and CRI-O bind-mount the namespace on that file before the ADD. The file cannot be removed until
// they unmount it, which they do when the containers have ended. So a sandbox whose file is gone uses no
// address any more, whether or not its DEL has succeeded. The agent looks only at the file names.
//
// A missing file proves nothing if the agent sees a different directory than the runtime: a manifest may lack
// the volume or name another path. So at the ADD the agent records the device and inode of the directory in
// which it found the file ([netnsDir.netnsFileID]), and the file counts as gone only in that same directory. After
// a boot, the directory is a different one. But no sandbox survives a boot, so the agent records the boot too.
type netnsDir struct {
	path string
	// boot is the value of [readBootID].
	boot string
}

// bootSeparator stands between boot and name in a file's ID. Whoever reads the two as a path gets the name alone, so
// after a rollback a running sandbox is still found.
const bootSeparator = "/../"

// netnsFileID returns an ID for the file of a sandbox's network namespace, to be stored in [lessee.Entry.Netns].
// The ID is DEVICE:INODE/BOOT/../NAME: the directory's device and inode, the boot if it is known, and the file's name.
// It is "" if path is not a file in this directory.
func (d netnsDir) netnsFileID(path string) string {
	if path == "" || normalizeRunPath(filepath.Dir(path)) != normalizeRunPath(d.path) {
		return ""
	}
	name := filepath.Base(path)
	if _, err := os.Lstat(filepath.Join(d.path, name)); err != nil {
		return ""
	}
	id := d.deviceAndInode()
	if id == "" {
		return ""
	}
	if d.boot != "" {
		name = d.boot + bootSeparator + name
	}
	return id + "/" + name
}

// normalizeRunPath rewrites /var/run to /run in a path. On the node, the former is a symlink to the latter.
func normalizeRunPath(path string) string {
	return strings.TrimPrefix(filepath.Clean(path), "/var")
}

// deviceAndInode returns DEVICE:INODE of the directory, which is stable until a reboot, or "" if it does not exist.
func (d netnsDir) deviceAndInode() string {
	info, err := os.Stat(d.path)
	if err != nil {
		return ""
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return ""
	}
	return fmt.Sprintf("%d:%d", stat.Dev, stat.Ino)
}

type sandboxExistence int

const (
	sandboxExistenceUnknown sandboxExistence = iota
	sandboxPresent
	sandboxGone
)

// existenceOfSandbox judges a sandbox by the value that [netnsDir.netnsFileID] returned at its CNI ADD.
func (d netnsDir) existenceOfSandbox(fileID string) sandboxExistence {
	id, name, ok := strings.Cut(fileID, "/")
	if !ok {
		return sandboxExistenceUnknown
	}
	boot, _, hasBoot := strings.Cut(name, bootSeparator)
	hasBooted := hasBoot && d.boot != "" && boot != d.boot
	_, err := os.Lstat(filepath.Join(d.path, name))
	switch {
	case hasBooted && errors.Is(err, fs.ErrNotExist):
		return sandboxGone
	case d.deviceAndInode() != id:
		return sandboxExistenceUnknown
	case err == nil:
		return sandboxPresent
	case errors.Is(err, fs.ErrNotExist):
		return sandboxGone
	}
	return sandboxExistenceUnknown
}

type podSandboxes struct {
	// present and gone list container IDs.
	present, gone []string
	// anyUnknown is set if the pod may have a sandbox that is listed neither as present nor as gone.
	anyUnknown bool
}

func (t *podSandboxes) allGone() bool { return !t.anyUnknown && len(t.present) == 0 }

func (d netnsDir) groupSandboxesByExistence(entries []lessee.Entry) (t podSandboxes) {
	for _, e := range entries {
		sandboxes := e.Sandboxes()
		t.anyUnknown = t.anyUnknown || len(sandboxes) == 0 // An ADD may be about to come.
		for _, container := range sandboxes {
			switch d.existenceOfSandbox(e.Netns[container]) {
			case sandboxExistenceUnknown:
				t.anyUnknown = true
			case sandboxPresent:
				t.present = append(t.present, container)
			case sandboxGone:
				t.gone = append(t.gone, container)
			}
		}
	}
	t.present = slices.Compact(slices.Sorted(slices.Values(t.present))) // A sandbox may have several addresses.
	return t
}
