package takeover

import (
	"context"
	"fmt"

	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ownership"
)

// PrepareSwitchToHoldfast makes the changes that Holdfast needs before it is installed: it replaces Spiderpool's
// CustomResourceDefinitions with Holdfast's, and removes the owner references from pools to SpiderSubnets. It
// is idempotent. It does nothing while Spiderpool is installed, because Spiderpool's webhook would undo the
// changes.
func PrepareSwitchToHoldfast(ctx context.Context, config *rest.Config, c *ClusterSnapshot) error {
	if len(c.Spiderpool) > 0 {
		return nil
	}
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return err
	}
	api, err := cluster.New(cluster.NewRESTConfig(config, "holdfast-takeover"), nil)
	if err != nil {
		return err
	}
	for name, text := range outdatedCRDs(c) {
		if err := ownership.ApplyCRD(ctx, api.Kube().REST(), name, text); err != nil {
			return fmt.Errorf("replace CustomResourceDefinition %s: %w", name, err)
		}
	}
	for i := range c.Pools {
		p := &c.Pools[i]
		others := admission.OwnersExceptSpiderSubnets(p)
		if len(others) == len(p.OwnerReferences) {
			continue
		}
		if _, err := kube.PatchField(ctx, client.Resource(spiderpoolResource("spiderippools")), p, "metadata.ownerReferences", others); err != nil {
			return fmt.Errorf("remove the SpiderSubnet from the owners of pool %s: %w", p.Name, err)
		}
	}
	return nil
}
