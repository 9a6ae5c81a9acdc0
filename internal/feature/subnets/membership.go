package subnets

import (
	"context"
	"encoding/json"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// reconcileMembership lets a pool join a SpiderSubnet that is younger than the pool, or that the webhook has
// missed. It also removes the label of a SpiderSubnet that is gone.
func (r *reconciler) reconcileMembership(ctx context.Context, name string) (again bool, err error) {
	pool, ok := r.Pools.Get(name)
	if !ok {
		return false, nil
	}
	subnets := r.subnetsInNetwork(pool.Spec.Subnet)
	if !admission.HasWrongSubnetLabel(pool, subnets) {
		return false, nil
	}
	if err := r.patchMembership(ctx, name, subnets); err != nil {
		return false, fmt.Errorf("update the SpiderSubnet of pool %s: %w", name, reconcile.WrapIfWriteConflict(err))
	}
	return false, nil
}

// patchMembership fetches a pool, and applies [admission.MembershipPatch] to it. subnets are the cached
// SpiderSubnets in its network.
func (r *reconciler) patchMembership(ctx context.Context, name string, subnets []*v2beta1.SpiderSubnet) error {
	pools := r.kinds.IPPools()
	poolJSON, err := pools.GetClient().Get().Resource("spiderippools").Name(name).Do(ctx).Raw()
	if err != nil {
		return err
	}
	var pool metav1.PartialObjectMetadata
	if err := json.Unmarshal(poolJSON, &pool); err != nil {
		return err
	}
	// The SpiderSubnet in the label may be too new for the cache. A pool that left it would inherit a second time.
	if label := pool.Labels[application.LabelSubnet]; label != "" {
		labeled, err := r.kinds.Subnets().Get(ctx, label, metav1.GetOptions{})
		if err == nil {
			subnets = append(subnets, labeled)
		} else if !apierrors.IsNotFound(err) {
			return err
		}
	}
	operations := admission.MembershipPatch(poolJSON, subnets)
	if len(operations) == 0 {
		return nil
	}
	patch, err := encodeGuardedPatch(operations, pool.ResourceVersion)
	if err != nil {
		return err
	}
	if _, err = pools.Patch(ctx, name, types.JSONPatchType, patch, metav1.PatchOptions{}); apierrors.IsInvalid(err) {
		return nil // The pool or the SpiderSubnet has another error. Its correction queues the pool again.
	}
	return err
}
