package onnode

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// attachment is a LAN interface whose sandbox has started while policies were enforced. Only these get rules.
type attachment struct {
	cni.Attachment
	// Netns is the file name of the sandbox's network namespace.
	Netns string `json:"netns"`
	// Network is the name by which a policy exempts the interface, as the pod had it at its start.
	Network string `json:"network"`

	// labels are the pod's last known ones, if hasLabels is set. A sandbox can outlive its pod's object.
	labels    map[string]string
	hasLabels bool
}

func (a *attachment) fileName() string { return a.ContainerID + ":" + a.Interface }

// has reports whether the interface has the address of a journal entry.
func (a *attachment) has(e *lessee.Entry) bool {
	return e.InUse() && e.Owner == lessee.Owner{PodUID: a.Pod.UID, Interface: a.Interface} &&
		(e.SandboxUnknown() || slices.Contains(e.Sandboxes(), a.ContainerID))
}

// attachmentsDir has a file for each attachment. It lies beside the agent's socket, so a boot clears it along with the
// sandboxes, and the loss of the journal does not.
type attachmentsDir string

func (d attachmentsDir) save(a *attachment) error {
	text, err := json.Marshal(a)
	if err == nil {
		err = os.MkdirAll(string(d), 0o700)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(string(d), filepath.Base(a.fileName())), text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("note the interface for NetworkPolicies: %w", err)
	}
	return nil
}

// remove ignores errors. The next start of the agent finds that a leftover file has no address.
func (d attachmentsDir) remove(a *attachment) {
	_ = os.Remove(filepath.Join(string(d), filepath.Base(a.fileName())))
}

// load returns the attachments by the names of their files. An incomplete file is of an ADD that has failed.
func (d attachmentsDir) load() (map[string]*attachment, error) {
	all := map[string]*attachment{}
	files, err := os.ReadDir(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		return all, nil
	}
	for _, f := range files {
		text, readErr := os.ReadFile(filepath.Join(string(d), f.Name()))
		if a := (&attachment{}); json.Unmarshal(text, a) == nil {
			all[a.fileName()] = a
		}
		err = errors.Join(err, readErr)
	}
	return all, err
}
