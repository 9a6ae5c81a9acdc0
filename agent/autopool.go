package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// The controller creates or enlarges an application's automatic pool while its pods are being scheduled. A CNI ADD
// may come first. It then waits, and starts over as soon as the pool changes.

const automaticPoolPollInterval = 50 * time.Millisecond

// OfApplication implements [selection.ApplicationIndex].
func (p *poolCache) OfApplication(id application.ID) []*v2beta1.SpiderIPPool {
	return p.informer.By(application.PoolIndex, id.IndexKey())
}

// awaitAutomaticPool waits until the interface's automatic pool has come or changed, and reports whether it has.
func (w *addressWait) awaitAutomaticPool(ctx context.Context, x *addition) bool {
	hasChanged := func(was *v2beta1.SpiderIPPool) bool {
		is, ok := w.agent.pools.Get(was.Name)
		return application.IsAutomatic(was) && !(ok && isSameSpec(is, was))
	}
	for w.hasTime(ctx, x) && clock.Sleep(ctx, automaticPoolPollInterval, nil) {
		_, err := selection.Select(x.decision.In)
		isMissing := errors.Is(err, selection.ErrPoolAwaited)
		if x.decision.PoolsErr != nil && !isMissing {
			w.end() // The wait for an address of the pool begins only now.
			return true
		}
		if slices.ContainsFunc(x.decision.Pools(), hasChanged) {
			return true
		}
	}
	return false
}

func explainFullAutomaticPool(pool *v2beta1.SpiderIPPool) string {
	key := application.KeyOfPool(pool)
	return fmt.Sprintf("the pod waits until another pod of %s releases an address, or until Holdfast's controller enlarges the pool from SpiderSubnet %s: "+
		"the events of the %s say why it does not, unless the controller is not running", key.Application, key.Subnet, key.Application.Kind)
}
