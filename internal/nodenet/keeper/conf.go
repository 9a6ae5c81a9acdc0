package keeper

import (
	"context"
	"strings"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/cniconf"
)

// confCheckInterval is the time between two checks of the runtime's CNI configuration files. If no file
// exists, the kubelet reports the node as not ready within a few seconds.
const confCheckInterval = time.Second

// keepCNIConfig restores the configurations of Holdfast that other programs remove or change, until ctx ends.
func (k *Keeper) keepCNIConfig(ctx context.Context) {
	conf, err := cniconf.OpenDirectory(k.ConfDir)
	if err != nil {
		k.Print(err.Error())
		return
	}
	for lastProblem := ""; clock.Sleep(ctx, confCheckInterval, nil); {
		restored, err := conf.Restore()
		if len(restored) > 0 {
			k.Print("restored " + strings.Join(restored, ", ") + " in " + k.ConfDir)
		}
		problem := conf.Moved()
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
