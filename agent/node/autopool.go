package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/application"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// The controller creates or enlarges an application's automatic pool while its pods are being scheduled. A CNI ADD
// may come first. It then waits, and starts over as soon as the pool changes.

const (
	// automaticPoolPollInterval is how often a waiting ADD looks for its pool in the cache.
	automaticPoolPollInterval = 50 * time.Millisecond
	// automaticPoolWaitTimeout ends the last attempt before the plugin gives up ([cni.AddTimeout]), so that the pod's
	// event says what the pod waits for.
	automaticPoolWaitTimeout = freeAddressWaitTimeout + 5*time.Second
)

// OfApplication implements [selection.ApplicationIndex].
func (p *poolCache) OfApplication(id application.ID) []*v2beta1.SpiderIPPool {
	return p.informer.By(application.PoolIndex, id.IndexKey())
}

// assignOnceThereIsAPool calls [Agent.assignOrRenumber]. If the pod's automatic pool is missing or full, it tries
// again whenever the application's pools change. It begins no attempt after [freeAddressWaitTimeout].
func (a *Agent) assignOnceThereIsAPool(ctx context.Context, q *cni.AddRequest, r lease.Request, in *selection.Input) ([]lease.Entry, error) {
	if application.SubnetAnnotationKey(in.Pod.Annotations) == "" {
		return a.assignOrRenumber(ctx, q, r, in)
	}
	id, _ := application.OfPod(in.Pod)
	ctx, cancel := context.WithTimeout(ctx, automaticPoolWaitTimeout)
	defer cancel()
	for deadline := time.Now().Add(freeAddressWaitTimeout); ; {
		before := a.pools.versionsOfApplication(id)
		entries, err := a.assignOrRenumber(ctx, q, r, in)
		_, isMissing := errors.AsType[*selection.AwaitedPoolError](err)
		_, isFull := errors.AsType[*lease.ExhaustedError](err)
		if !isMissing && !isFull {
			return entries, err
		}
		for changed := false; !changed; changed = !slices.Equal(before, a.pools.versionsOfApplication(id)) {
			if time.Now().After(deadline) || !clock.Sleep(ctx, automaticPoolPollInterval, nil) {
				return nil, err
			}
		}
	}
}

// versionsOfApplication returns the UID and generation of each automatic pool of an application, in order.
func (p *poolCache) versionsOfApplication(id application.ID) (versions []string) {
	for _, pool := range p.OfApplication(id) {
		versions = append(versions, fmt.Sprint(pool.UID, " ", pool.Generation))
	}
	slices.Sort(versions)
	return versions
}

// hasAutomaticPoolChanged reports whether one of the selected pools is automatic, and has since got another spec.
func (p *poolCache) hasAutomaticPoolChanged(selected *selection.SelectedPools) bool {
	return slices.ContainsFunc(slices.Concat(selected.IPv4, selected.IPv6), func(was *v2beta1.SpiderIPPool) bool {
		is, ok := p.Get(was.Name)
		isSame := ok && is.UID == was.UID && is.Generation == was.Generation
		return application.IsAutomatic(was) && !isSame
	})
}

// explainFullAutomaticPool tells the user what the pods of a full automatic pool wait for.
func explainFullAutomaticPool(pool *v2beta1.SpiderIPPool) string {
	key := application.KeyOfPool(pool)
	return fmt.Sprintf("the pod waits until another pod of %s releases an address, or until Holdfast's controller enlarges the pool from SpiderSubnet %s: "+
		"the events of the %s say why it does not, unless the controller is not running", key.Application, key.Subnet, key.Application.Kind)
}
