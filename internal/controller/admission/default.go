package admission

import (
	"maps"
	"strings"

	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// Operation is an operation of a JSON Patch (RFC 6902). This package uses only "add",
// which also replaces a value.
type Operation struct {
	Op    string `json:"op"`
	Path  string `json:"path"`
	Value any    `json:"value"`
}

func addOperation(path string, value any) Operation {
	return Operation{Op: "add", Path: path, Value: value}
}

// PoolDefaultsPatch returns the JSON Patch that adds a pool's missing defaults: spec.ipVersion, and the label that
// names its subnet. The patch also removes owner references to SpiderSubnets, which Spiderpool sets. Otherwise
// Kubernetes would delete the pool together with the SpiderSubnet. Valid values from the user's manifest are never
// rewritten, because GitOps tools would then reapply the manifest endlessly.
func PoolDefaultsPatch(p *v2beta1.SpiderIPPool) []Operation {
	if p.DeletionTimestamp != nil {
		return nil
	}
	var patch []Operation
	if labels := DesiredPoolLabels(p); !maps.Equal(labels, p.Labels) {
		patch = append(patch, addOperation("/metadata/labels", labels))
	}
	if owners := OwnersExceptSpiderSubnets(p); len(owners) != len(p.OwnerReferences) {
		patch = append(patch, addOperation("/metadata/ownerReferences", owners))
	}
	if family := p.Spec.Family(); family != 0 && p.Spec.IPVersion == nil {
		patch = append(patch, addOperation("/spec/ipVersion", family))
	}
	return patch
}

// OwnersExceptSpiderSubnets returns a pool's owner references, except references to a SpiderSubnet.
func OwnersExceptSpiderSubnets(p *v2beta1.SpiderIPPool) []metav1.OwnerReference {
	others := []metav1.OwnerReference{} // The patch needs an empty list, not null.
	for _, o := range p.OwnerReferences {
		if group, _, _ := strings.Cut(o.APIVersion, "/"); o.Kind != "SpiderSubnet" || group != v2beta1.GroupVersion().Group {
			others = append(others, o)
		}
	}
	return others
}

// ReservedIPDefaultsPatch returns the JSON Patch that sets a SpiderReservedIP's missing spec.ipVersion to the IP
// version of its addresses.
func ReservedIPDefaultsPatch(r *v2beta1.SpiderReservedIP) []Operation {
	family := r.Spec.Family()
	if r.DeletionTimestamp != nil || family == 0 || r.Spec.IPVersion != nil {
		return nil
	}
	return []Operation{addOperation("/spec/ipVersion", family)}
}

// DesiredPoolLabels returns the labels that a pool should have: its current labels plus the subnet label.
// That label's value is the subnet with each ".", ":" and "/" replaced by a dash. The label is omitted if the
// value would be invalid, as for ::/0.
func DesiredPoolLabels(p *v2beta1.SpiderIPPool) map[string]string {
	return withNetworkLabel(p.Labels, v2beta1.LabelSubnet, &p.Spec)
}

// withNetworkLabel returns the current labels plus the label key, whose value names the network of the spec.
func withNetworkLabel(current map[string]string, key string, spec *v2beta1.IPPoolSpec) map[string]string {
	value := strings.NewReplacer(".", "-", ":", "-", "/", "-").Replace(spec.Subnet)
	if spec.Family() == 0 || len(content.IsLabelValue(value)) > 0 {
		return current
	}
	return labels.Merge(current, labels.Set{key: value})
}
