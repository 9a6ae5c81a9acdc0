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
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Surveyor finds and pins the addresses that pods already use, before a pool's first use. One survey of the
// cluster's pods serves all pools that exist when the survey begins.
type Surveyor struct {
	cluster *cluster.Client
	rules   identity.AddressKeepingRules
	// onNode is set in a node's agent: see [NewOnNode].
	onNode bool

	listings *listings

	mu sync.Mutex
	// results holds the result for each surveyed pool, by pool name.
	results map[string]surveyedPoolSummary
	// expected holds spec.ips of the automatic pools that need no survey of their own, by pool name.
	expected map[string]v2beta1.Ranges
}

// surveyedPoolSummary says what the survey of one generation of a pool has found.
type surveyedPoolSummary struct {
	uid        types.UID
	generation int64
	summary    string
	// conflicts are those that still lasted at the last review.
	conflicts []Conflict
}

// New returns a Surveyor for the controller. rules decides which pod names and virtual machines keep their
// addresses when a pod ends.
func New(c *cluster.Client, rules identity.AddressKeepingRules) *Surveyor {
	return &Surveyor{
		cluster: c, rules: rules, listings: &listings{semaphore: make(chan struct{}, 1), patience: controllerPatience},
		results: map[string]surveyedPoolSummary{}, expected: map[string]v2beta1.Ranges{},
	}
}

// NewOnNode returns a Surveyor for a node's agent. An agent may not pin addresses that other nodes lease, so
// this Surveyor skips them. That is safe, because they were leased from an overlapping pool that was surveyed
// first. If other pods have obtained any of them since, the controller's next survey pins them.
func NewOnNode(c *cluster.Client, rules identity.AddressKeepingRules) *Surveyor {
	s := New(c, rules)
	s.onNode, s.listings.patience = true, time.Hour // An ADD has nothing else to do, and its own deadline.
	return s
}

// IsSurveyed reports whether the current generation of the pool has been surveyed, according to this
// Surveyor's results or the pool's Surveyed condition.
func (s *Surveyor) IsSurveyed(pool *v2beta1.SpiderIPPool) bool {
	if HasCurrentCondition(pool) {
		return true
	}
	_, ok := s.resultOf(pool)
	return ok
}

// HasCurrentCondition reports whether a pool's status says that its current generation has been surveyed.
func HasCurrentCondition(pool *v2beta1.SpiderIPPool) bool {
	c := meta.FindStatusCondition(pool.Status.Conditions, v2beta1.ConditionSurveyed)
	return c != nil && c.Status == metav1.ConditionTrue && c.ObservedGeneration >= pool.Generation
}

// FetchNeedsNoFirstSurvey reports whether no survey will pin the named pool's addresses any more. That is so
// if the pool was ever surveyed, is missing, or is being deleted. An unpinned address of such a pool in a
// SpiderEndpoint has no effect. The pool is fetched by a quorum read.
func (s *Surveyor) FetchNeedsNoFirstSurvey(ctx context.Context, pool string) (bool, error) {
	stored, err := s.cluster.Kinds().IPPools().Get(ctx, pool, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("read pool %s: %w", pool, err)
	}
	return s.NeedsNoFirstSurvey(stored), nil
}

// NeedsNoFirstSurvey reports whether no survey will pin the pool's addresses any more. That is so if the pool
// was ever surveyed, or is being deleted. Unlike [Surveyor.FetchNeedsNoFirstSurvey], it makes no request.
func (s *Surveyor) NeedsNoFirstSurvey(pool *v2beta1.SpiderIPPool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, surveyed := s.results[pool.Name] // A survey of any generation counts.
	surveyedHere := surveyed && r.uid == pool.UID
	return pool.DeletionTimestamp != nil || surveyedHere || meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionSurveyed)
}

// UsedAddressSummary returns a message about the addresses that this Surveyor found in use in the pool. ok is
// false unless it has surveyed the pool's current generation.
func (s *Surveyor) UsedAddressSummary(pool *v2beta1.SpiderIPPool) (summary string, ok bool) {
	r, ok := s.resultOf(pool)
	return r.summary + describeConflicts(r.conflicts), ok
}

func (s *Surveyor) resultOf(pool *v2beta1.SpiderIPPool) (_ surveyedPoolSummary, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r, ok := s.results[pool.Name]; ok && r.uid == pool.UID && r.generation == pool.Generation {
		return r, true
	}
	return surveyedPoolSummary{}, false
}

// ForgetPool drops the stored survey result of a deleted pool.
func (s *Surveyor) ForgetPool(pool string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.results, pool)
	delete(s.expected, pool)
}

// SurveyPool finds the pool's addresses that pods already use, and pins them. seen is when the caller first
// saw the pool with its current addresses. A listing of the cluster's pods that began after seen is reused.
// A pod with the address of one of the nodes is a conflict.
func (s *Surveyor) SurveyPool(ctx context.Context, pool *v2beta1.SpiderIPPool, seen time.Time, nodes ...*corev1.Node) error {
	addrs, err := pool.Spec.Addresses()
	if err != nil {
		return fmt.Errorf("pool %s: %w", pool.Name, err)
	}
	if s.isExpected(pool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.results[pool.Name] = surveyedPoolSummary{uid: pool.UID, generation: pool.Generation, summary: describeHolders(nil)}
		return nil
	}
	survey, err := s.listings.newerThan(ctx, seen, s.runSurvey)
	if err != nil {
		return fmt.Errorf("survey the addresses in use: %w", err)
	}
	var foreign map[netip.Addr]v2beta1.Allocation
	if meta.FindStatusCondition(pool.Status.Conditions, v2beta1.ConditionSurveyed) == nil {
		// A malformed list was not written by an IPAM, and is ignored.
		foreign, _ = v2beta1.DecodeAllocations(pool.Status.AllocatedIPs)
	}
	access := holder.NamespaceAccessChecker{Cluster: s.cluster, Pools: []*v2beta1.SpiderIPPool{pool}}
	holders, err := survey.holdersInPool(ctx, addrs, foreign, access.NamespaceMayUse)
	var requests []Request
	if err == nil {
		requests, err = survey.allowedRequests(ctx, addrs, &access)
	}
	var conflicts []Conflict
	if err == nil && !s.onNode { // Only the controller writes conditions.
		conflicts, err = survey.users.conflictsOfPool(ctx, pool, nodes, &access)
	}
	if err == nil {
		addAwaitedAddresses(holders, requests)
		err = (&usedAddressPinner{holders: holders, pods: survey.podsByUID, onNode: s.onNode}).pinAllUsedAddresses(ctx, s.cluster)
	}
	if err != nil {
		s.listings.forget() // The retry takes a new survey, in which the cause may be gone.
		return fmt.Errorf("pin the addresses in use of pool %s: %w", pool.Name, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.results[pool.Name] = surveyedPoolSummary{uid: pool.UID, generation: pool.Generation, summary: describeHolders(holders), conflicts: conflicts}
	return nil
}

func (s *Surveyor) runSurvey(ctx context.Context) (*AddressUsageSnapshot, error) {
	began := time.Now()
	pods, endpoints, err := s.listPodsAndEndpoints(ctx, metav1.NamespaceAll)
	if err != nil {
		return nil, err
	}
	return newAddressUsageSnapshot(began, pods, endpoints, s.rules), nil
}

func (s *Surveyor) listPodsAndEndpoints(ctx context.Context, namespaces ...string) (pods []holder.Pod, endpoints []lease.Endpoint, _ error) {
	for _, namespace := range namespaces {
		more, err := ListPods(ctx, s.cluster, namespace)
		if err != nil {
			return nil, nil, err
		}
		pods = append(pods, more...)
		err = kube.ForEachListed(ctx, s.cluster.Kinds().Endpoints(namespace).List, metav1.ListOptions{}, func(stored *v2beta1.SpiderEndpoint) {
			// An invalid endpoint is skipped, as it is by a pod's next CNI ADD.
			if e, err := cluster.FromSpiderEndpoint(stored); err == nil {
				endpoints = append(endpoints, e)
			}
		})
		if err != nil {
			return nil, nil, fmt.Errorf("list endpoints: %w", err)
		}
	}
	return pods, endpoints, nil
}

// ListPods returns the pods of a namespace that may have addresses.
func ListPods(ctx context.Context, c *cluster.Client, namespace string) (pods []holder.Pod, err error) {
	err = kube.ForEachListed(ctx, c.Kube().Pods(namespace).List, metav1.ListOptions{}, func(stored *corev1.Pod) {
		if p, ok := holder.PodOf(stored); ok {
			pods = append(pods, p)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list pods: %w", err)
	}
	return pods, nil
}

// FindRemainingPodWithAddress finds a pod that still uses an address which several pods shared. It returns
// nil if no such pod is left.
func FindRemainingPodWithAddress(ctx context.Context, c *cluster.Client, addr netip.Addr) (*holder.Evidence, error) {
	pods, err := ListPods(ctx, c, metav1.NamespaceAll)
	if err != nil {
		return nil, err
	}
	access := holder.NamespaceAccessChecker{Cluster: c}
	heir, ok, err := newAddressUsageSnapshot(time.Time{}, pods, nil, identity.AddressKeepingRules{}).findHolder(ctx, addr, access.NamespaceMayUse)
	if !ok {
		return nil, err
	}
	return &heir, err
}
