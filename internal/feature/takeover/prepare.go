package takeover

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ownership"
)

// PrepareSwitchToHoldfast makes the changes that Holdfast needs before it is installed: it removes the owner
// references from pools to SpiderSubnets and Spiderpool's finalizer from these, and replaces Spiderpool's
// CustomResourceDefinitions with Holdfast's. It deletes no object, and is idempotent. It does nothing while
// Spiderpool is installed, because Spiderpool's webhook would undo the changes, or while the stored objects
// have something that would be lost.
func PrepareSwitchToHoldfast(ctx context.Context, config *rest.Config, c *ClusterSnapshot) error {
	if len(c.Spiderpool) > 0 || c.wouldLoseSomething() {
		return nil
	}
	api, err := cluster.New(cluster.NewRESTConfig(config, "holdfast-takeover"), nil)
	if err != nil {
		return err
	}
	for _, p := range c.Pools {
		others := admission.OwnersExceptSpiderSubnets(p)
		if len(others) == len(p.OwnerReferences) {
			continue
		}
		if _, err := kube.PatchField(ctx, api.Kinds().IPPools(), p, "metadata.ownerReferences", others); err != nil {
			return fmt.Errorf("remove the SpiderSubnet from the owners of pool %s: %w", p.Name, err)
		}
	}
	for _, s := range c.Subnets {
		if !hasObsoleteFinalizer(s) {
			continue
		}
		others := slices.DeleteFunc(slices.Clone(s.Finalizers), func(name string) bool { return name == v2beta1.Finalizer })
		if _, err := kube.PatchField(ctx, api.Kinds().Subnets(), s, "metadata.finalizers", others); err != nil {
			return fmt.Errorf("remove Spiderpool's finalizer from SpiderSubnet %s: %w", s.Name, err)
		}
	}
	// The CRDs come last, because Holdfast's schemas may refuse any change of an object that Spiderpool stored.
	for name, text := range outdatedCRDs(c) {
		if err := ownership.ApplyCRD(ctx, api.Kube().REST(), name, text); err != nil {
			return fmt.Errorf("replace CustomResourceDefinition %s: %w", name, err)
		}
	}
	return nil
}
