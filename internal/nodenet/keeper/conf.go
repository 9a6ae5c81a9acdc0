package keeper

import (
	"context"
	"strings"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/cniconf"
)

// cniConfigCheckInterval is the time between two checks of the runtime's CNI configuration files. If no file
// exists, the kubelet reports the node as not ready within a few seconds.
const cniConfigCheckInterval = time.Second

// runCNIConfigRestoreLoop restores the configurations of Holdfast that other programs remove or change, until
// ctx ends.
func (k *Keeper) runCNIConfigRestoreLoop(ctx context.Context) {
	conf, err := cniconf.OpenDirectory(k.ConfDir)
	if err != nil {
		k.Print(err.Error())
		return
	}
	for lastProblem := ""; clock.Sleep(ctx, cniConfigCheckInterval, nil); {
		restored, err := conf.RestoreConfLists()
		if len(restored) > 0 {
			k.Print("restored " + strings.Join(restored, ", ") + " in " + k.ConfDir)
		}
		problem := conf.CiliumRenameWarning()
		if err != nil {
			problem = err.Error()
		}
		if problem != "" && problem != lastProblem {
			k.Print(problem)
		}
		lastProblem = problem
		k.mu.Lock()
		k.confProblem = problem
		k.mu.Unlock()
	}
}
