package subnetdemand

import (
	"fmt"
	"slices"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// AwaitedPoolError is returned if a pod names a subnet, and its application has no pool from that subnet yet.
type AwaitedPoolError struct {
	application.PoolKey
}

// Error says what the pod waits for, and where the reason can be found.
func (e *AwaitedPoolError) Error() string {
	return fmt.Sprintf("the pod waits for Holdfast's controller to give %s an IPv%d pool from SpiderSubnet %s for %s: "+
		"the events of the %s give the reason. If it has none, the SpiderSubnet does not exist, the controller is not running, "+
		"or an operator's kind is missing from ipam.spiderSubnet.autoPool.owners", e.Application, e.IPVersion, e.Subnet, e.Interface, e.Application.Kind)
}

// Unwrap returns [selection.ErrPoolAwaited].
func (e *AwaitedPoolError) Unwrap() error { return selection.ErrPoolAwaited }

// automaticPoolsAreOff has Spiderpool's sentence, because scripts look for it.
const automaticPoolsAreOff = "it's invalid to use '" + application.SubnetListAnnotation + "' or '" + application.SubnetAnnotation +
	"' annotation when Auto-Pool feature is disabled: set ipam.spiderSubnet.enable and ipam.spiderSubnet.autoPool.enable to true, " +
	"or name a SpiderIPPool in the annotation " + selection.PoolAnnotation

// AutomaticPools is the [selection.Source] of the pools that the pod's application has for the interface.
func AutomaticPools(in *selection.Input) (none selection.Named, err error) {
	key := application.SubnetAnnotationKey(in.Pod.Annotations)
	if key == "" {
		return none, nil
	}
	pools := selection.Named{From: "annotation " + key + " of the pod"}
	id, hasOwner := application.OfPod(in.Pod)
	uses, err := in.Decoded.Subnets(in.Interface)
	switch {
	case in.NoAutomaticPools:
		return none, &selection.InputError{Where: pools.From, Reason: automaticPoolsAreOff}
	case err != nil:
		return none, err
	case len(uses) == 0:
		pools.Hint = fmt.Sprintf(`%s names no subnet for %s: write "interface": %[2]q into it`, pools.From, in.Interface)
	case !hasOwner:
		return none, &selection.InputError{Where: pools.From, Reason: "a bare pod gets no pool from a subnet: " +
			"run it in a workload such as a Deployment, or name a SpiderIPPool in the annotation " + selection.PoolAnnotation}
	}
	for _, use := range uses {
		names, isEnabled := &pools.IPv4, in.EnableIPv4
		if use.IPVersion == 6 {
			names, isEnabled = &pools.IPv6, in.EnableIPv6
		}
		if !isEnabled {
			*names = []string{use.Subnet} // The name is never looked up. It only keeps other sources from being asked.
		} else if *names = automaticPoolNames(in, use); len(*names) == 0 {
			return none, &AwaitedPoolError{application.PoolKey{Application: id, Use: use}}
		}
	}
	return pools, nil
}

// automaticPoolNames returns the name of the pod's pool for a use of a subnet, or nil. Of two pools, the first by
// rank serves, and the controller deletes the other. A pool that is being deleted gets a successor.
func automaticPoolNames(in *selection.Input, use application.Use) []string {
	for _, id := range application.CandidatesOfPod(in.Pod) {
		var pools []*v2beta1.SpiderIPPool
		if index, ok := in.Pools.(selection.ApplicationIndex); ok {
			pools = index.OfApplication(id)
		} else {
			pools = slices.Clone(in.Pools.List())
		}
		pools = slices.DeleteFunc(pools, func(pool *v2beta1.SpiderIPPool) bool {
			return !slices.Contains(application.ServedBy(pool), id) || pool.DeletionTimestamp != nil || application.KeyOfPool(pool).Use != use
		})
		if len(pools) > 0 {
			return []string{slices.MinFunc(pools, application.ComparePoolRank).Name}
		}
	}
	return nil
}
