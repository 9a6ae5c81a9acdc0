package survey

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// restFactor times its own length is the pause after a survey: pools that are created one after the
// other in a large cluster do not keep the API server busy with lists. maxRest limits the pause after a
// survey that had to wait for the API server.
const (
	restFactor = 4
	maxRest    = time.Minute
)

// Surveyor surveys pools before their first use. Pools that exist when a survey begins share
// it.
type Surveyor struct {
	cluster *cluster.Client
	rules   identity.Rules
	// unleased is set if the Surveyor pins only addresses that no node leases.
	unleased bool

	// turn has one token, for the call that takes a survey.
	turn chan struct{}

	mu   sync.Mutex
	last *Survey
	// next is the earliest time of the next survey.
	next time.Time
	// surveyed are the pools that were surveyed, by name.
	surveyed map[string]surveyed
}

// surveyed is the result of the survey of a pool.
type surveyed struct {
	uid        types.UID
	generation int64
	found      string
}

// New returns a Surveyor. rules say which identities keep their addresses.
func New(c *cluster.Client, rules identity.Rules) *Surveyor {
	return &Surveyor{cluster: c, rules: rules, turn: make(chan struct{}, 1), surveyed: map[string]surveyed{}}
}

// NewOnNode returns a Surveyor for the agent of a node. The agent may not pin addresses that other
// nodes lease. An overlapping pool was surveyed before they did, and the next survey of the
// controller pins those that other pods have got since.
func NewOnNode(c *cluster.Client, rules identity.Rules) *Surveyor {
	s := New(c, rules)
	s.unleased = true
	return s
}

// IsSurveyed reports whether the pool was surveyed with its present addresses, by this
// Surveyor or by its condition.
func (s *Surveyor) IsSurveyed(pool *v2beta1.SpiderIPPool) bool {
	c := meta.FindStatusCondition(pool.Status.Conditions, v2beta1.ConditionSurveyed)
	if c != nil && c.Status == metav1.ConditionTrue && c.ObservedGeneration >= pool.Generation {
		return true
	}
	_, ok := s.Result(pool)
	return ok
}

// Settled reports whether the pool of a name was ever surveyed, does not exist, or is being
// deleted, by a quorum read. An endpoint with an address of the pool that is not pinned then
// has no effect.
func (s *Surveyor) Settled(ctx context.Context, pool string) (bool, error) {
	stored, err := s.cluster.Kinds().IPPools().Get(ctx, pool, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("read pool %s: %w", pool, err)
	}
	return s.IsSettled(stored), nil
}

// IsSettled is [Surveyor.Settled] for a pool that has been read.
func (s *Surveyor) IsSettled(pool *v2beta1.SpiderIPPool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, surveyed := s.surveyed[pool.Name] // with whatever addresses
	return pool.DeletionTimestamp != nil || surveyed && r.uid == pool.UID || meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionSurveyed)
}

// Result returns what this Surveyor has found in the pool with its present addresses.
func (s *Surveyor) Result(pool *v2beta1.SpiderIPPool) (found string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, ok := s.surveyed[pool.Name]
	return r.found, ok && r.uid == pool.UID && r.generation == pool.Generation
}

// Forget drops the result of a pool that is gone.
func (s *Surveyor) Forget(pool string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.surveyed, pool)
}

// Pool pins the addresses of the pool that pods have. seen is when the pool was first seen
// with its present addresses: a survey that began after it may be used again.
func (s *Surveyor) Pool(ctx context.Context, pool *v2beta1.SpiderIPPool, seen time.Time) error {
	addrs, err := pool.Spec.Addresses()
	if err != nil {
		return fmt.Errorf("pool %s: %w", pool.Name, err)
	}
	survey, err := s.since(ctx, seen)
	if err != nil {
		return fmt.Errorf("survey the addresses in use: %w", err)
	}
	var left map[netip.Addr]v2beta1.Allocation
	if meta.FindStatusCondition(pool.Status.Conditions, v2beta1.ConditionSurveyed) == nil {
		// A list that is no such list does not come from an IPAM.
		left, _ = v2beta1.DecodeAllocations(pool.Status.AllocatedIPs)
	}
	access := holder.Access{Cluster: s.cluster, Pools: []*v2beta1.SpiderIPPool{pool}}
	holders, err := survey.in(ctx, addrs, left, access.IsOpen)
	if err == nil {
		err = (&pinner{holders: holders, pods: survey.byUID, onNode: s.unleased}).pin(ctx, s.cluster)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.last = nil // the next attempt may find that the cause is gone
		return fmt.Errorf("pin the addresses in use of pool %s: %w", pool.Name, err)
	}
	s.surveyed[pool.Name] = surveyed{uid: pool.UID, generation: pool.Generation, found: describe(holders)}
	return nil
}

// since returns a survey that began after a time. Callers that come while one is taken wait
// for it, and take the next one if theirs began too early.
func (s *Surveyor) since(ctx context.Context, seen time.Time) (*Survey, error) {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	s.mu.Lock()
	last, next := s.last, s.next
	s.mu.Unlock()
	if last != nil && last.began.After(seen) {
		return last, nil
	}
	if !clock.Sleep(ctx, time.Until(next), nil) {
		return nil, ctx.Err()
	}
	taken, err := s.take(ctx)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last, s.next = taken, time.Now().Add(min(restFactor*time.Since(taken.began), maxRest))
	return taken, nil
}

// take lists pods and endpoints.
func (s *Surveyor) take(ctx context.Context) (*Survey, error) {
	began := time.Now()
	pods, err := ListPods(ctx, s.cluster, metav1.NamespaceAll)
	if err != nil {
		return nil, err
	}
	var endpoints []lease.Endpoint
	err = kube.Each(ctx, s.cluster.Kinds().Endpoints(metav1.NamespaceAll).List, metav1.ListOptions{}, func(stored *v2beta1.SpiderEndpoint) {
		// An invalid endpoint has no effect on a pod's next ADD either.
		if e, err := cluster.FromSpiderEndpoint(stored); err == nil {
			endpoints = append(endpoints, e)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list all endpoints: %w", err)
	}
	return newSurvey(began, pods, endpoints, s.rules), nil
}

// ListPods returns the pods of a namespace that may have addresses.
func ListPods(ctx context.Context, c *cluster.Client, namespace string) (pods []holder.Pod, err error) {
	err = kube.Each(ctx, c.Kube().Pods(namespace).List, metav1.ListOptions{}, func(stored *corev1.Pod) {
		if p, ok := holder.PodOf(stored); ok {
			pods = append(pods, p)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list pods: %w", err)
	}
	return pods, nil
}

// NextPod returns the claim of a pod that is left of several with the same address, nil for none.
func NextPod(ctx context.Context, c *cluster.Client, addr netip.Addr) (*holder.Claim, error) {
	pods, err := ListPods(ctx, c, metav1.NamespaceAll)
	if err != nil {
		return nil, err
	}
	access := holder.Access{Cluster: c}
	heir, ok, err := newSurvey(time.Time{}, pods, nil, identity.Rules{}).holder(ctx, addr, access.IsOpen)
	if !ok {
		return nil, err
	}
	return &heir, err
}
