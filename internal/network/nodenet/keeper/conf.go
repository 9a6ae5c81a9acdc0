package keeper

import (
	"context"
	"strings"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/network/cniconf"
)

const (
	// cniConfigCheckInterval is the time between two checks of the runtime's CNI configuration files. If no file
	// exists, the kubelet reports the node as not ready within a few seconds.
	cniConfigCheckInterval = time.Second
	// cniBinDir is where the chart mounts the node's directory of CNI plugins.
	cniBinDir = "/host/opt/cni/bin"
)

// runCNIConfigRestoreLoop restores the configurations of Holdfast that other programs remove or change, and
// reports what it cannot repair, until ctx ends.
func (k *Keeper) runCNIConfigRestoreLoop(ctx context.Context) {
	conf, err := cniconf.OpenDirectory(k.ConfDir, cniBinDir)
	if err != nil {
		k.Print(err.Error())
		return
	}
	var warnings cniconf.WarningFilter
	for ok := true; ok; ok = clock.Sleep(ctx, cniConfigCheckInterval, nil) {
		restored, err := conf.RestoreConfLists()
		if len(restored) > 0 {
			k.Print("restored " + strings.Join(restored, ", ") + " in " + k.ConfDir)
		}
		problem := conf.Warning()
		if err != nil {
			problem = err.Error()
		}
		problem, isNew := warnings.Filter(problem)
		if isNew {
			k.Print(problem)
		}
		k.mu.Lock()
		k.confProblem = problem
		k.mu.Unlock()
	}
}
