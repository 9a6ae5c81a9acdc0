package install

import "github.com/holdfast-ipam/holdfast/internal/base/host"

// CorrectNodeSysctls corrects the sysctls that make this node drop packets of pods, and returns the changed
// settings.
func CorrectNodeSysctls() ([]string, error) { return host.TuneSysctls("/proc") }
