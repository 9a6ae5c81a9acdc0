package install

import "github.com/holdfast-ipam/holdfast/internal/host"

// ChangeSettings changes the kernel settings with which this node loses packets of pods, and
// returns those that it has changed.
func ChangeSettings() ([]string, error) { return host.Tune("/proc") }
