package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/containernetworking/cni/libcni"
)

// delPatience is for how long the DELs of a sandbox may fail before Multus' record of it is given up. It covers a slow
// boot, and the replacement of a network's daemon.
const delPatience = 5 * time.Minute

// settleRecord decides after a DEL whether Multus' record of the sandbox stays. With the record, the runtime's next DEL
// reaches the same networks again, and needs neither the API server nor the pod. Without it, Multus calls the networks that
// the pod has now, as far as it finds them. So a DEL that can never succeed must lose the record, or the pod would not end.
func (s *sandbox) settleRecord(delErr error) {
	if s.id == "" {
		return
	}
	// Multus has removed the record if the DEL has succeeded. The age of the mark is that of the first failure.
	if delErr == nil || !s.maySucceedLater(delErr) {
		_, _ = os.Remove(s.recordPath()), os.Remove(s.failureMarkPath()) // Both may be missing.
	}
}

func (s *sandbox) recordPath() string { return filepath.Join(s.CNIDir, s.id) }

func (s *sandbox) failureMarkPath() string { return s.recordPath() + ".del-fails" }

// maySucceedLater reports whether it is worth repeating a DEL from the record, and marks the first failure.
func (s *sandbox) maySucceedLater(delErr error) bool {
	// libcni keeps the result of each network from its ADD to its DEL. Without one, the ADD has failed too, perhaps for a
	// mistake in the network that has been corrected since.
	left, _ := libcni.NewCNIConfigWithCacheDir(nil, s.CNIDir, nil).GetCachedAttachments(s.id)
	_, recordErr := os.Stat(s.recordPath())
	if recordErr != nil || len(left) == 0 || strings.Contains(delErr.Error(), "failed to find plugin") {
		return false
	}
	mark, err := os.Stat(s.failureMarkPath())
	if errors.Is(err, fs.ErrNotExist) {
		return os.WriteFile(s.failureMarkPath(), nil, 0o600) == nil
	}
	return err == nil && time.Since(mark.ModTime()) < delPatience
}
