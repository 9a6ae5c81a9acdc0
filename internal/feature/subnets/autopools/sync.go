package autopools

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/panics"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// maxBlockReads limits the blocks that are read one by one before a pool loses addresses. Beyond it, all blocks
// are listed.
const maxBlockReads = 64

type syncResult struct {
	subnetplan.Plan
	// Errors has one element for each change, which is nil if the change was written.
	Errors []error
}

// sync writes the changes that a subnet needs. The state comes from caches. If it calls for no change, sync sends no
// request. Otherwise sync reads the subnet and its pools again, so that it never takes an address twice, and writes
// the plan that follows from them. asked is when the last demand for addresses was seen.
func (r *reconciler) sync(ctx context.Context, state subnetplan.State, asked time.Time) (syncResult, error) {
	state.AwaitsSurveys = true
	plan, err := r.planWithoutForeignAddresses(ctx, &state, asked)
	if err != nil || len(plan.Changes) == 0 {
		return syncResult{Plan: plan}, err
	}
	if err := r.readSubnetAndPools(ctx, &state); err != nil {
		return syncResult{}, err
	}
	if plan, err = r.planWithoutForeignAddresses(ctx, &state, asked); err != nil {
		return syncResult{}, err
	}
	result := syncResult{Plan: plan, Errors: make([]error, len(plan.Changes))}
	var writes errgroup.Group
	writes.SetLimit(concurrentWrites)
	for i := range plan.Changes {
		writes.Go(func() error {
			result.Errors[i] = panics.AsError(ctx, "write a pool of a subnet", state.Name, func() error { return r.write(ctx, &plan.Changes[i], state.Usage.Taken) })()
			return nil // One application's error does not hold up the others.
		})
	}
	return result, errors.Join(append(result.Errors, writes.Wait())...)
}

// readSubnetAndPools replaces the subnet and the pools with its label by the results of quorum reads.
func (r *reconciler) readSubnetAndPools(ctx context.Context, state *subnetplan.State) error {
	subnet, err := r.Cluster.Kinds().Subnets().Get(ctx, state.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		subnet = nil
	} else if err != nil {
		return fmt.Errorf("read subnet %s: %w", state.Name, err)
	} else if state.Subnet == nil || state.Subnet.Spec.Subnet != subnet.Spec.Subnet {
		return fmt.Errorf("subnet %s has a network whose pools and blocks the state lacks: %w", state.Name, lease.ErrConflict)
	}
	var pools []*v2beta1.SpiderIPPool
	listed := map[string]bool{}
	err = kube.ForEachListed(ctx, r.Cluster.Kinds().IPPools().List, metav1.ListOptions{LabelSelector: application.LabelSubnet + "=" + state.Name},
		func(pool *v2beta1.SpiderIPPool) { pools, listed[pool.Name] = append(pools, pool), true })
	if err != nil {
		return fmt.Errorf("list the pools of subnet %s: %w", state.Name, err)
	}
	for _, pool := range state.Pools {
		if !listed[pool.Name] && pool.Labels[application.LabelSubnet] != state.Name {
			pools = append(pools, pool)
		}
	}
	state.Subnet, state.Pools = subnet, pools
	return nil
}

// write writes one change, unless the pool has changed since it was read. taken holds the addresses that the plan
// knew to be leased or pinned.
func (r *reconciler) write(ctx context.Context, c *subnetplan.Change, taken subnetplan.Set) (err error) {
	if c.Is == nil || len(c.Removed) > 0 {
		if err := r.confirmWorkload(ctx, c); err != nil {
			return err
		}
		if err := r.confirmUnused(ctx, c.Removed.Without(taken)); err != nil {
			return fmt.Errorf("pool %s: %w", c.Was.Name, err)
		}
	}
	pools := r.Cluster.Kinds().IPPools()
	if c.Is == nil {
		unchanged := &metav1.Preconditions{UID: &c.Was.UID, ResourceVersion: &c.Was.ResourceVersion}
		if err := pools.Delete(ctx, c.Was.Name, metav1.DeleteOptions{Preconditions: unchanged}); err != nil {
			return fmt.Errorf("delete pool %s: %w", c.Was.Name, reconcile.WrapIfWriteConflict(err))
		}
		return nil
	}
	c.Is.Labels = admission.DesiredPoolLabels(c.Is) // The webhook does not see the pools that the controller creates.
	withdraw := func() {}
	if !c.NeedsSurvey {
		withdraw = r.Surveyor.ExpectUnusedAddresses(c.Was, c.Is)
	}
	if c.Was == nil {
		_, err = pools.Create(ctx, c.Is, metav1.CreateOptions{FieldManager: application.FieldManager})
	} else {
		_, err = pools.Update(ctx, c.Is, metav1.UpdateOptions{FieldManager: application.FieldManager})
	}
	if err != nil {
		withdraw()
		return fmt.Errorf("write pool %s: %w", c.Is.Name, reconcile.WrapIfWriteConflict(err))
	}
	return nil
}

// confirmWorkload returns a conflict unless a quorum read shows the workload from which a change follows.
func (r *reconciler) confirmWorkload(ctx context.Context, c *subnetplan.Change) error {
	id, w := application.KeyOfPool(c.Was).Application, c.Workload
	if w != nil && w.StandIn != nil {
		id, w = w.StandIn.ID(), w.StandIn
	}
	kind, isRead := r.Settings.KindOf(id)
	if !isRead {
		return nil // A Rollout is gone with its last ReplicaSet.
	}
	name := id.Name
	if w != nil {
		name = w.Name // The ID may have a shortened name.
	}
	stored, err := fetchWorkload(ctx, r.Cluster.Kube(), kind, id.Namespace, name)
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("read %s: %w", id, err)
	}
	isGone, wasGone := err != nil || stored.DeletionTimestamp != nil, w == nil || w.DeletionTimestamp != nil
	if isGone && wasGone {
		return nil
	}
	if isGone || wasGone || !stored.NeedsSamePools(w) {
		return fmt.Errorf("%s has changed: %w", id, lease.ErrConflict)
	}
	return nil
}

// confirmUnused returns a conflict unless quorum reads show that none of the addresses is leased or pinned.
func (r *reconciler) confirmUnused(ctx context.Context, addrs subnetplan.Set) error {
	blocks, err := r.fetchBlocks(ctx, addrs)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(blocks, func(b *ipblock.Object) bool { return len(subnetplan.TakenIn(b).Within(addrs)) > 0 }) {
		return fmt.Errorf("an address that it was to lose is in use: %w", lease.ErrConflict)
	}
	return nil
}

// fetchBlocks returns at least the existing blocks that contain one of the addresses.
func (r *reconciler) fetchBlocks(ctx context.Context, addrs subnetplan.Set) (blocks []*ipblock.Object, err error) {
	client := r.Cluster.Kinds().IPBlocks()
	var names []string
	for prefix := range ipblock.BlocksOverlapping(addrs.IPSet()) {
		if names = append(names, lease.Name(prefix)); len(names) > maxBlockReads {
			err := kube.ForEachListed(ctx, client.List, metav1.ListOptions{}, func(b *v1alpha1.IPBlock) { blocks = append(blocks, ipblock.DecodeForCache(b)) })
			if err != nil {
				return nil, fmt.Errorf("list blocks: %w", err)
			}
			return blocks, nil
		}
	}
	for _, name := range names {
		b, err := client.Get(ctx, name, metav1.GetOptions{})
		if err == nil {
			blocks = append(blocks, ipblock.DecodeForCache(b))
		} else if !apierrors.IsNotFound(err) {
			return nil, fmt.Errorf("read block %s: %w", name, err)
		}
	}
	return blocks, nil
}

const (
	// resurveyInterval is how often a subnet is surveyed again while it lacks addresses, and pods of another IPAM
	// have some.
	resurveyInterval = time.Minute
	// maxSurveyAge is how long before the demand for a subnet's addresses a listing of pods may have begun, to serve
	// the subnet's survey. So subnets that wait in the queue together share one listing, as do those of a dual-stack application.
	maxSurveyAge = time.Second
)

// subnetSurvey holds the addresses that pods used without a lease or pin, for one generation of a subnet.
type subnetSurvey struct {
	uid        types.UID
	generation int64
	at         time.Time
	foreign    []holder.Evidence
}

// planWithoutForeignAddresses returns a plan that gives no pool an address which a pod has from another IPAM. It
// surveys a subnet before the first address is taken from the subnet's current spec.
func (r *reconciler) planWithoutForeignAddresses(ctx context.Context, state *subnetplan.State, asked time.Time) (subnetplan.Plan, error) {
	r.mu.Lock()
	last, subnet := r.surveys[state.Name], state.Subnet
	if subnet == nil {
		delete(r.surveys, state.Name)
	}
	r.mu.Unlock()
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
	holders, err := r.Surveyor.FindHoldersInSubnet(ctx, subnet, asked.Add(-maxSurveyAge))
	if err != nil {
		return subnetplan.Plan{}, err
	}
	foreign := slices.Clone(slices.DeleteFunc(holders, func(e holder.Evidence) bool { return state.Usage.Taken.Contains(e.Addr) }))
	r.mu.Lock()
	r.surveys[state.Name] = subnetSurvey{uid: subnet.UID, generation: subnet.Generation, at: state.Now, foreign: foreign}
	r.mu.Unlock()
	return r.planWithoutForeignAddresses(ctx, state, asked)
}
