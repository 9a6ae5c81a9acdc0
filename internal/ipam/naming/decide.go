package naming

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Facts are what decides for which workload one address is kept.
type Facts struct {
	Addr netip.Addr
	// Pools are those that have the address.
	Pools []*v2beta1.SpiderIPPool
	// Sources may name the address. Labels has the labels of their namespaces, as far as a pool selects by them.
	Sources []*Source
	Labels  map[string]map[string]string
	// Current is the workload for which it is kept now, or the zero value. IsUnknown is set if that one's source has not been read.
	Current   lease.Workload
	IsUnknown bool
	// Users are the workloads whose pods have the address.
	Users []lease.Workload
}

// Refusal says why an address is not kept for a source.
type Refusal struct {
	Source *Source
	Reason string
}

// Decide returns the workload for which an address is kept, or the zero value. Of several that name it, that is the one
// whose pod has it, or else the one that has kept it so far, or else the oldest.
//
// Only a pool that is open to the workload's namespace keeps an address. An automatic pool need not, because it is closed
// to other workloads. While no pool has the address, as during a change of pools, it stays with its workload.
func Decide(f *Facts) (winner lease.Workload, refusals []Refusal) {
	if f.IsUnknown {
		return f.Current, nil
	}
	if slices.ContainsFunc(f.Pools, application.IsAutomatic) {
		return lease.Workload{}, nil
	}
	var subnet netip.Prefix
	if len(f.Pools) > 0 {
		subnet, _ = f.Pools[0].Spec.Prefix() // A pool that has an address has a subnet.
	}
	var rivals []*Source
	for _, s := range f.Sources {
		switch namespace := s.Workload.Namespace; {
		case !s.Names(f.Addr, subnet), len(f.Pools) == 0 && s.Workload != f.Current:
		case holder.NamespaceMayUse(f.Pools, namespace, f.Labels[namespace], f.Addr):
			rivals = append(rivals, s)
		default:
			refusals = append(refusals, Refusal{s, fmt.Sprintf("pool %s is closed to this namespace", f.Pools[0].Name)})
		}
	}
	if len(rivals) == 0 {
		return lease.Workload{}, refusals
	}
	first := slices.MinFunc(rivals, func(x, y *Source) int {
		return cmp.Or(f.rank(x)-f.rank(y), x.Created.Compare(y.Created), cmp.Compare(x.Workload.String(), y.Workload.String()))
	})
	for _, s := range rivals {
		isShared := s.IsShared && first.IsShared && s.Workload.Namespace == first.Workload.Namespace
		if s.Workload != first.Workload && !isShared && first.Workload.Kind != KindNetwork {
			refusals = append(refusals, Refusal{s, first.Workload.String() + " names it too, and was first"})
		}
	}
	return first.Workload, refusals
}

func (f *Facts) rank(s *Source) int {
	switch {
	case slices.Contains(f.Users, s.Workload):
		return 0
	case s.Workload == f.Current:
		return 1
	}
	return 2
}
