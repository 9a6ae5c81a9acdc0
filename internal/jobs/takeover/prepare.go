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

// crdFieldManager is the field manager for the server-side apply of CRDs. An apply removes only the fields of
// its own manager. The name is therefore "kubectl", so that kubectl can remove obsolete fields when it
// applies the CRDs of a later release.
const crdFieldManager = "kubectl"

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
	for name, text := range outdatedCRDs(c) {
		patch, err := yaml.YAMLToJSON(text)
		if err == nil {
			yes := true // The apply is forced, because Helm or kubectl owns the fields.
			options := metav1.PatchOptions{FieldManager: crdFieldManager, Force: &yes}
			_, err = client.Resource(crdResource()).Patch(ctx, name, types.ApplyPatchType, patch, options)
		}
		if err != nil {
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
