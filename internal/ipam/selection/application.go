package selection

import (
	"errors"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// ApplicationIndex is implemented by a [Pools] that finds the automatic pools of an application without reading
// all pools.
type ApplicationIndex interface {
	// OfApplication returns at least the automatic pools that serve a workload, in any order.
	OfApplication(application.ID) []*v2beta1.SpiderIPPool
}

// applicationMismatchReason refuses an automatic pool to the pods of other applications.
func (in *Input) applicationMismatchReason(pool *v2beta1.SpiderIPPool) string {
	if !application.IsAutomatic(pool) || application.ServesPod(pool, in.Pod) {
		return ""
	}
	return "is the automatic pool of " + application.KeyOfPool(pool).Application.String()
}

// Subnets returns the subnets that the pod names for an interface.
func (p *Pod) Subnets(ifname string) (uses []application.Use, err error) {
	if invalid, ok := errors.AsType[*application.AnnotationError](p.subnets.err); ok {
		return nil, &InputError{Where: describePodAnnotation(invalid.Key), Reason: invalid.Reason}
	}
	for _, use := range p.subnets.value.Uses {
		if p.refersToInterface(use.Interface, ifname) {
			uses = append(uses, use)
		}
	}
	return uses, nil
}
