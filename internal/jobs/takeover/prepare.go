package takeover

import (
	"context"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// definitionManager is the field manager of CustomResourceDefinitions. kubectl applies the definitions
// of later releases, and a server-side apply removes only the fields that its own field manager has written.
const definitionManager = "kubectl"

// Prepare makes the changes that Holdfast needs before it is installed: it replaces the
// CustomResourceDefinitions that are not Holdfast's, and removes the owner references of pools
// to SpiderSubnets. It may be called again, and does nothing while Spiderpool is installed,
// whose webhook would undo it.
func Prepare(ctx context.Context, config *rest.Config, c *Cluster) error {
	if len(c.Spiderpool) > 0 {
		return nil
	}
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return err
	}
	for name, text := range outdated(c) {
		patch, err := yaml.YAMLToJSON(text)
		if err == nil {
			yes := true // Helm or kubectl owns the fields
			_, err = client.Resource(definitions()).Patch(ctx, name, types.ApplyPatchType, patch, metav1.PatchOptions{FieldManager: definitionManager, Force: &yes})
		}
		if err != nil {
			return fmt.Errorf("replace CustomResourceDefinition %s: %w", name, err)
		}
	}
	for i := range c.Pools {
		p := &c.Pools[i]
		others := admission.OtherOwners(p)
		if len(others) == len(p.OwnerReferences) {
			continue
		}
		if _, err := kube.Patch(ctx, client.Resource(ofSpiderpool("spiderippools")), p, "metadata.ownerReferences", others); err != nil {
			return fmt.Errorf("remove the SpiderSubnet from the owners of pool %s: %w", p.Name, err)
		}
	}
	return nil
}
