package agent

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

const (
	// poolSurveyWaitTimeout ends a CNI ADD's wait for the controller's survey of a new pool, because there may be
	// no controller, or its version may not support surveys. Jitter makes the wait up to twice as long.
	poolSurveyWaitTimeout  = 4 * time.Second
	poolSurveyPollInterval = 50 * time.Millisecond
	// smallClusterPods is how many pods an agent lists beside a controller that leads. In a larger cluster the
	// controller needs longer than the agents wait, and their listings would overload the API server.
	smallClusterPods = 5000
)

// poolSurveyWaiter delays leases from a new pool until the pool is surveyed, that is, until the pods that already
// use its addresses are known.
type poolSurveyWaiter struct {
	pools    *poolCache
	cluster  *cluster.Client
	surveyor *survey.Surveyor
	// election reads the controllers' Lease.
	election *kube.Leases
	// mostPods is [smallClusterPods].
	mostPods int64
}

func newPoolSurveyWaiter(d *daemon.Daemon, p *poolCache, rules identity.AddressKeepingRules) *poolSurveyWaiter {
	return &poolSurveyWaiter{
		pools: p, cluster: d.Cluster, surveyor: survey.NewOnNode(d.Cluster, rules), election: d.Kube.Leases(d.Namespace), mostPods: smallClusterPods,
	}
}

func (s *poolSurveyWaiter) isAddressSurveyed(addr netip.Addr) bool {
	return slices.ContainsFunc(holder.PoolsContaining(s.pools.List(), addr), s.surveyor.IsSurveyed)
}

// pendingPoolOf returns the pool of an address in the pod's SpiderEndpoint, if its first survey may still pin the address.
func (s *poolSurveyWaiter) pendingPoolOf(x *addition, k lease.Kept) *v2beta1.SpiderIPPool {
	if k.Source != lease.FromEndpoint {
		return nil
	}
	detail, err := cluster.DecodeAddressConfig(k.Detail)
	pool, ok := s.pools.Get(detail.Pool)
	if err != nil || !ok || s.surveyor.NeedsNoFirstSurvey(pool) || x.hasAwaitedSurvey(pool) {
		return nil
	}
	return pool
}

// awaitSurveys waits for the surveys of the selected pools, and of the pools of the kept addresses that the interface
// may get. It returns failure if the ADD has waited for all of them before.
func (s *poolSurveyWaiter) awaitSurveys(ctx context.Context, x *addition, failure error) error {
	pools := x.decision.Pools()
	for _, c := range x.decision.Plan.Kept {
		if pool := s.pendingPoolOf(x, c.Kept); pool != nil && c.Refusal == "" {
			pools = append(pools, pool)
		} else if c.Unsurveyed && c.Refusal == "" {
			failure = nil // The survey has finished since the decision.
		}
	}
	for _, pool := range pools {
		if x.hasAwaitedSurvey(pool) {
			continue
		}
		if err := s.waitUntilPoolSurveyed(ctx, pool); err != nil {
			return fmt.Errorf("%w: %w", lessee.ErrUnsurveyed, err)
		}
		x.surveyed, failure = append(x.surveyed, pool), nil
	}
	return failure
}

// hasAwaitedSurvey reports whether the ADD knows this version of the pool to be surveyed. The cache may not show it yet.
func (x *addition) hasAwaitedSurvey(pool *v2beta1.SpiderIPPool) bool {
	return slices.ContainsFunc(x.surveyed, func(p *v2beta1.SpiderIPPool) bool { return isSameSpec(p, pool) })
}

// waitUntilPoolSurveyed blocks until the pool is surveyed. If the controller does not survey the pool in time, this
// agent does, unless that is left to the controller.
func (s *poolSurveyWaiter) waitUntilPoolSurveyed(ctx context.Context, pool *v2beta1.SpiderIPPool) error {
	seen := time.Now()
	err := wait.PollUntilContextTimeout(ctx, poolSurveyPollInterval, wait.Jitter(poolSurveyWaitTimeout, 1), true, func(context.Context) (bool, error) {
		now, ok := s.pools.Get(pool.Name)
		return s.surveyor.IsSurveyed(pool) || ok && isSameSpec(now, pool) && s.surveyor.IsSurveyed(now), nil
	})
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	if s.isLeftToController(ctx) {
		return fmt.Errorf("the controller is surveying pool %s, which takes minutes in a large cluster: wait for the pool's condition Surveyed", pool.Name)
	}
	// The pool is fetched because the cached copy lacks the allocations of another IPAM.
	stored, err := s.cluster.Kinds().IPPools().Get(ctx, pool.Name, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("read pool %s: %w", pool.Name, err)
	}
	if stored.Generation != pool.Generation {
		// The request may take addresses that have since been removed from the pool, so the old spec is
		// surveyed too.
		selected := *pool
		selected.Status = stored.Status
		if err := s.surveyor.SurveyPool(ctx, &selected, seen); err != nil {
			return err
		}
	}
	return s.surveyor.SurveyPool(ctx, stored, seen)
}

// isLeftToController reports whether the cluster is known to be large, and to have a leading controller.
func (s *poolSurveyWaiter) isLeftToController(ctx context.Context) bool {
	first, err := s.cluster.Kube().Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{Limit: 1})
	if err != nil || first.RemainingItemCount == nil || *first.RemainingItemCount < s.mostPods {
		return false
	}
	l, err := s.election.Get(ctx, restore.ElectionLeaseName, metav1.GetOptions{})
	if err != nil || l.Spec.HolderIdentity == nil || l.Spec.RenewTime == nil || l.Spec.LeaseDurationSeconds == nil {
		return false
	}
	return *l.Spec.HolderIdentity != "" && time.Since(l.Spec.RenewTime.Time) < time.Duration(*l.Spec.LeaseDurationSeconds)*time.Second
}
