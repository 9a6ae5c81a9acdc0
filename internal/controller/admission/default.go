package admission

import (
	"maps"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// Operation is an operation of a JSON Patch (RFC 6902). This package uses only "add",
// which also replaces a value.
type Operation struct {
	Op    string `json:"op"`
	Path  string `json:"path"`
	Value any    `json:"value"`
}

func add(path string, value any) Operation { return Operation{Op: "add", Path: path, Value: value} }

// MarkRouted returns the operation by which a pool says that it is routed.
func MarkRouted(p *v2beta1.SpiderIPPool) Operation {
	annotations := map[string]string{v1alpha1.RoutedAnnotation: "true"}
	maps.Copy(annotations, p.Annotations)
	return add("/metadata/annotations", annotations)
}

// DefaultPool returns the defaults that a pool lacks: the IP version of its subnet, and
// the label by which pools are found by subnet. A SpiderSubnet of Spiderpool's no longer owns the
// pool, or Kubernetes would delete the pool together with it. What a manifest has stays as it is
// written, or GitOps tools would apply it for ever.
func DefaultPool(p *v2beta1.SpiderIPPool) []Operation {
	if p.DeletionTimestamp != nil {
		return nil
	}
	var patch []Operation
	if labels := Labels(p); !maps.Equal(labels, p.Labels) {
		patch = append(patch, add("/metadata/labels", labels))
	}
	if owners := OtherOwners(p); len(owners) != len(p.OwnerReferences) {
		patch = append(patch, add("/metadata/ownerReferences", owners))
	}
	if family := p.Spec.Family(); family != 0 && p.Spec.IPVersion == nil {
		patch = append(patch, add("/spec/ipVersion", family))
	}
	return patch
}

// OtherOwners returns the owner references of a pool but for those to a SpiderSubnet.
func OtherOwners(p *v2beta1.SpiderIPPool) []metav1.OwnerReference {
	others := []metav1.OwnerReference{} // not null: the patch sets a list
	for _, o := range p.OwnerReferences {
		if group, _, _ := strings.Cut(o.APIVersion, "/"); o.Kind != "SpiderSubnet" || group != v2beta1.GroupVersion().Group {
			others = append(others, o)
		}
	}
	return others
}

// DefaultReservedIP returns the default that a SpiderReservedIP may lack: the IP version of its
// addresses.
func DefaultReservedIP(r *v2beta1.SpiderReservedIP) []Operation {
	family := r.Spec.Family()
	if r.DeletionTimestamp != nil || family == 0 || r.Spec.IPVersion != nil {
		return nil
	}
	return []Operation{add("/spec/ipVersion", family)}
}

// Labels returns the labels that a pool should have: its own, and the one that
// finds pools by subnet, with every . : / as a dash. A subnet that gives no
// label value (one that ends in ::/0, say) goes without.
func Labels(p *v2beta1.SpiderIPPool) map[string]string {
	value := strings.NewReplacer(".", "-", ":", "-", "/", "-").Replace(p.Spec.Subnet)
	if p.Spec.Family() == 0 || len(validation.IsValidLabelValue(value)) > 0 {
		return p.Labels
	}
	labels := maps.Clone(p.Labels)
	if labels == nil {
		labels = map[string]string{}
	}
	labels[v2beta1.LabelSubnet] = value
	return labels
}
