package install

import "github.com/holdfast-ipam/holdfast/internal/host"

// ChangeSettings corrects the sysctls that make this node drop packets of pods, and returns the changed
// settings.
func ChangeSettings() ([]string, error) { return host.Tune("/proc") }
