package autopools

import (
	"context"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
)

const (
	// resurveyInterval is how often a subnet is surveyed again while it lacks addresses, and pods of another IPAM
	// have some.
	resurveyInterval = time.Minute
	// maxSurveyAge is how long before the demand for a subnet's addresses a listing of pods may have begun, to serve
	// the subnet's survey. So subnets that wait in the queue together share one listing, as do those of a dual-stack application.
	maxSurveyAge = time.Second
)

// subnetSurvey holds the addresses that pods had from another IPAM, for one generation of a subnet.
type subnetSurvey struct {
	uid        types.UID
	generation int64
	at         time.Time
	foreign    []holder.Evidence
}

// planWithoutForeignAddresses returns a plan that gives no pool an address which a pod has from another IPAM. It
// surveys a subnet before the first address is taken from the subnet's current spec.
func (s *Syncer) planWithoutForeignAddresses(ctx context.Context, state *subnetplan.State, asked time.Time) (subnetplan.Plan, error) {
	s.mu.Lock()
	last, subnet := s.surveys[state.Name], state.Subnet
	if subnet == nil {
		delete(s.surveys, state.Name)
	}
	s.mu.Unlock()
	state.Usage.Foreign = last.foreign
	plan := subnetplan.Make(state)
	if subnet == nil {
		return plan, nil
	}
	isCurrent := last.uid == subnet.UID && last.generation == subnet.Generation
	takes := slices.ContainsFunc(plan.Changes, func(c subnetplan.Change) bool { return len(c.Added) > 0 })
	due := last.at.Add(resurveyInterval)
	switch {
	case takes && !isCurrent:
	case !plan.LacksForeign:
		return plan, nil
	case state.Now.Before(due):
		plan.RecheckNoLaterThan(due)
		return plan, nil
	}
	if err := s.surveySubnet(ctx, state, asked); err != nil {
		return subnetplan.Plan{}, err
	}
	return s.planWithoutForeignAddresses(ctx, state, asked)
}

// surveySubnet stores which addresses of the subnet pods use without a lease or pin.
func (s *Syncer) surveySubnet(ctx context.Context, state *subnetplan.State, asked time.Time) error {
	holders, err := s.Surveyor.FindHoldersInSubnet(ctx, state.Subnet, asked.Add(-maxSurveyAge))
	if err != nil {
		return err
	}
	foreign := slices.Clone(slices.DeleteFunc(holders, func(e holder.Evidence) bool { return state.Usage.Taken.Contains(e.Addr) }))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.surveys == nil {
		s.surveys = map[string]subnetSurvey{}
	}
	s.surveys[state.Name] = subnetSurvey{
		uid: state.Subnet.UID, generation: state.Subnet.Generation, at: state.Now, foreign: foreign,
	}
	return nil
}
