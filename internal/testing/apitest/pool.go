package apitest

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// CreatePool creates a pool as it is some time after its creation: the controller has
// surveyed it, so no pod waits for that.
func CreatePool(ctx context.Context, kinds *crds.Clients, name string, spec v2beta1.IPPoolSpec) (*v2beta1.SpiderIPPool, error) {
	pool, err := kinds.IPPools().Create(ctx, &v2beta1.SpiderIPPool{Name: name, Spec: spec}, metav1.CreateOptions{})
	if err != nil {
		return nil, fmt.Errorf("create pool %s: %w", name, err)
	}
	for {
		SetSurveyed(pool)
		if pool, err = kinds.IPPools().UpdateStatus(ctx, pool, metav1.UpdateOptions{}); !apierrors.IsConflict(err) {
			break
		}
		// A running controller has changed the pool first.
		if pool, err = kinds.IPPools().Get(ctx, name, metav1.GetOptions{}); err != nil {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("write the status of pool %s: %w", name, err)
	}
	return pool, nil
}

// SetSurveyed sets the condition that says that a pool was surveyed with its present spec.
func SetSurveyed(pool *v2beta1.SpiderIPPool) {
	meta.SetStatusCondition(&pool.Status.Conditions, metav1.Condition{
		Type: v2beta1.ConditionSurveyed, Status: metav1.ConditionTrue, Reason: "PodsListed", ObservedGeneration: pool.Generation,
	})
}
