package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/internal/survey"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// surveyWait is how long an ADD waits for the controller's survey of a new pool, and
	// surveyPoll the pause between two looks. After that, and up to as long again by jitter,
	// this agent surveys the pool itself: there may be no controller, or one of a release
	// that takes no surveys.
	surveyWait = 4 * time.Second
	surveyPoll = 50 * time.Millisecond
)

// surveys knows of which pools agents may lease addresses: the pods that had an address
// before the first use of the pool are known.
type surveys struct {
	pools    *pools
	cluster  *cluster.Client
	surveyor *survey.Surveyor
}

func newSurveys(c *cluster.Client, p *pools, rules identity.Rules) *surveys {
	return &surveys{pools: p, cluster: c, surveyor: survey.NewOnNode(c, rules)}
}

// around calls do. If do needs an address of a new pool, around waits for the surveys of the request's
// pools, and of those that the pod's endpoint names, and calls it again.
func (s *surveys) around(ctx context.Context, r *lease.Request, chosen selection.Selection, do func() error) error {
	awaited := slices.Concat(chosen.IPv4, chosen.IPv6)
	r.Unsurveyed = func(stored json.RawMessage) bool {
		detail, err := cluster.DecodeDetail(stored)
		pool, ok := s.pools.Get(detail.Pool)
		if err != nil || !ok || s.surveyor.IsSettled(pool) {
			return false
		}
		awaited = append(awaited, pool)
		return true
	}
	if err := do(); !errors.Is(err, lease.ErrUnsurveyed) {
		return err
	}
	for _, pool := range awaited {
		if err := s.await(ctx, pool); err != nil {
			return fmt.Errorf("%w: %w", lease.ErrUnsurveyed, err)
		}
	}
	r.Unsurveyed = nil
	for _, family := range r.Families {
		for i := range family {
			family[i].Unsurveyed = false
		}
	}
	return do()
}

// await returns when a pool is surveyed.
func (s *surveys) await(ctx context.Context, pool *v2beta1.SpiderIPPool) error {
	seen := time.Now()
	err := wait.PollUntilContextTimeout(ctx, surveyPoll, wait.Jitter(surveyWait, 1), true, func(context.Context) (bool, error) {
		now, ok := s.pools.Get(pool.Name)
		return s.surveyor.IsSurveyed(pool) || ok && now.UID == pool.UID && now.Generation == pool.Generation && s.surveyor.IsSurveyed(now), nil
	})
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	// The cache has no allocations of another IPAM.
	stored, err := s.cluster.Kinds().IPPools().Get(ctx, pool.Name, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("read pool %s: %w", pool.Name, err)
	}
	if stored.Generation != pool.Generation {
		// The request may take addresses that the pool has lost since.
		selected := *pool
		selected.Status = stored.Status
		if err := s.surveyor.Pool(ctx, &selected, seen); err != nil {
			return err
		}
	}
	return s.surveyor.Pool(ctx, stored, seen)
}
