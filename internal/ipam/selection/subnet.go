package selection

import (
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/application"
)

// ApplicationIndex is implemented by a [Pools] that finds the automatic pools of an application without reading
// all pools.
type ApplicationIndex interface {
	// OfApplication returns at least the automatic pools that serve a workload, in any order.
	OfApplication(application.ID) []*v2beta1.SpiderIPPool
}

// AwaitedPoolError is returned if a pod names a subnet, and its application has no pool from that subnet yet.
type AwaitedPoolError struct {
	application.PoolKey
}

// Error says what the pod waits for, and where the reason can be found.
func (e *AwaitedPoolError) Error() string {
	return fmt.Sprintf("the pod waits for Holdfast's controller to give %s an IPv%d pool from SpiderSubnet %s for %s: %s",
		e.Application, e.IPVersion, e.Subnet, e.Interface, AdviceForAutomaticPool(e.Application))
}

// AdviceForAutomaticPool tells a user how to find out why an application's pool is missing or too small.
func AdviceForAutomaticPool(id application.ID) string {
	return fmt.Sprintf("the events of the %s give the reason. If it has none, the SpiderSubnet does not exist, the controller is not running, "+
		"or an operator's kind is missing from ipam.spiderSubnet.autoPool.owners", id.Kind)
}

// errAutomaticPoolsOff has Spiderpool's sentence, because scripts look for it.
var errAutomaticPoolsOff = errors.New("it's invalid to use '" + application.SubnetListAnnotation + "' or '" + application.SubnetAnnotation +
	"' annotation when Auto-Pool feature is disabled: set ipam.spiderSubnet.enable and ipam.spiderSubnet.autoPool.enable to true, " +
	"or name a SpiderIPPool in the annotation " + PoolAnnotation)

// poolsFromSubnets returns the automatic pools that the pod's application has for the interface. The result is
// empty if the pod names no subnet for this interface.
func (in *Input) poolsFromSubnets() (poolNameList, error) {
	key := application.SubnetAnnotationKey(in.Pod.Annotations)
	if key == "" {
		return poolNameList{}, nil
	}
	pools := poolNameList{source: describePodAnnotation(key), namedByPod: true}
	id, hasOwner := application.OfPod(in.Pod)
	invalid, isInvalid := errors.AsType[*application.AnnotationError](in.Decoded.subnets.err)
	switch {
	case in.NoAutomaticPools:
		return poolNameList{}, &InputError{Where: pools.source, Reason: errAutomaticPoolsOff.Error()}
	case isInvalid:
		return poolNameList{}, &InputError{Where: describePodAnnotation(invalid.Key), Reason: invalid.Reason}
	}
	uses := in.Decoded.subnetsOfInterface(in.Interface)
	if len(uses) > 0 && !hasOwner {
		return poolNameList{}, &InputError{Where: pools.source, Reason: "a bare pod gets no pool from a subnet: " +
			"run it in a workload such as a Deployment, or name a SpiderIPPool in the annotation " + PoolAnnotation}
	}
	for _, use := range uses {
		wanted := application.PoolKey{Application: id, Use: use}
		names := in.automaticPoolNames(use)
		switch {
		case !in.isIPVersionEnabled(use.IPVersion):
			names = []string{use.Subnet} // The name is never looked up. It only keeps other sources from being asked.
		case len(names) == 0:
			return poolNameList{}, &AwaitedPoolError{wanted}
		}
		if use.IPVersion == 4 {
			pools.ipv4 = names
		} else {
			pools.ipv6 = names
		}
	}
	return pools, nil
}

// subnetsOfInterface returns the subnets that the pod names for an interface.
func (p *Pod) subnetsOfInterface(ifname string) (uses []application.Use) {
	for _, use := range p.subnets.value.Uses {
		if p.refersToInterface(use.Interface, ifname) {
			uses = append(uses, use)
		}
	}
	return uses
}

// automaticPoolNames returns the name of the pod's pool for a use of a subnet, or nil. Of two pools, the first by
// rank serves, and the controller deletes the other. A pool that is being deleted gets a successor.
func (in *Input) automaticPoolNames(use application.Use) []string {
	for _, id := range application.CandidatesOfPod(in.Pod) {
		var pools []*v2beta1.SpiderIPPool
		if index, ok := in.Pools.(ApplicationIndex); ok {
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

// applicationMismatchReason refuses an automatic pool to the pods of other applications.
func (in *Input) applicationMismatchReason(pool *v2beta1.SpiderIPPool) string {
	if !application.IsAutomatic(pool) {
		return ""
	}
	owner := application.KeyOfPool(pool).Application
	if application.ServesPod(pool, in.Pod) {
		return ""
	}
	return "is the automatic pool of " + owner.String()
}

// noPoolNamedError returns [ErrNoPoolNamed], with a hint if the pod names subnets for other interfaces only.
func (in *Input) noPoolNamedError() error {
	request := &in.Decoded.subnets.value
	if len(request.Uses) == 0 {
		return ErrNoPoolNamed
	}
	return fmt.Errorf(`%s names no subnet for %s: write "interface": %[2]q into it; %w`, describePodAnnotation(request.Source), in.Interface, ErrNoPoolNamed)
}
