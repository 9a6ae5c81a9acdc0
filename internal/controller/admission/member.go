package admission

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"go4.org/netipx"
	admissionv1 "k8s.io/api/admission/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// NetworksOverlap reports whether two values of spec.subnet share addresses. An invalid value overlaps nothing.
func NetworksOverlap(a, b string) bool {
	x, _ := netip.ParsePrefix(a)
	y, _ := netip.ParsePrefix(b)
	return x.Overlaps(y)
}

// belongsToSubnet reports whether a pool may belong to a SpiderSubnet. A pool that a person wrote does so if both
// have the same network. Any pool does so if it has the SpiderSubnet's label and an overlapping network, so it
// remains a member while the network grows.
func belongsToSubnet(p *v2beta1.SpiderIPPool, s *v2beta1.SpiderSubnet) bool {
	if p.Labels[application.LabelSubnet] == s.Name {
		return NetworksOverlap(p.Spec.Subnet, s.Spec.Subnet)
	}
	return p.Spec.Subnet == s.Spec.Subnet && !application.IsAutomatic(p)
}

// SubnetOfPool returns the SpiderSubnet to which a pool belongs, or nil. Of several SpiderSubnets for one network,
// that is the one in the pool's label, or else the oldest. SpiderSubnets that are being deleted are ignored.
func SubnetOfPool(p *v2beta1.SpiderIPPool, subnets []*v2beta1.SpiderSubnet) *v2beta1.SpiderSubnet {
	var candidates []*v2beta1.SpiderSubnet
	for _, s := range subnets {
		if s.DeletionTimestamp != nil || !belongsToSubnet(p, s) {
			continue
		}
		if s.Name == p.Labels[application.LabelSubnet] {
			return s
		}
		if len(s.Name) <= content.LabelValueMaxLength { // Spiderpool's CRD accepts longer names.
			candidates = append(candidates, s)
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	return slices.MinFunc(candidates, func(x, y *v2beta1.SpiderSubnet) int {
		return cmp.Or(x.CreationTimestamp.Compare(y.CreationTimestamp.Time), strings.Compare(x.Name, y.Name))
	})
}

// HasWrongSubnetLabel reports whether a pool has to join or leave a SpiderSubnet. An automatic pool never does,
// because its label is part of its identity.
func HasWrongSubnetLabel(p *v2beta1.SpiderIPPool, subnets []*v2beta1.SpiderSubnet) bool {
	if p.DeletionTimestamp != nil || application.IsAutomatic(p) {
		return false
	}
	label, isLabeled := p.Labels[application.LabelSubnet]
	if s := SubnetOfPool(p, subnets); s != nil {
		return label != s.Name
	}
	return isLabeled
}

// MembershipPatch returns the JSON Patch with which a pool joins or leaves its SpiderSubnet. A pool that joins gets
// the label, and inherits the gateway and the routes if these fields are absent. The label records that this has
// happened. The pool is given as JSON, because the Go type cannot tell an empty gateway from an absent one.
func MembershipPatch(poolJSON []byte, subnets []*v2beta1.SpiderSubnet) []Operation {
	p, err := decode[v2beta1.SpiderIPPool](poolJSON)
	if err != nil || !HasWrongSubnetLabel(p, subnets) {
		return nil
	}
	labels := map[string]string{}
	maps.Copy(labels, DesiredPoolLabels(p))
	s := SubnetOfPool(p, subnets)
	if s == nil {
		delete(labels, application.LabelSubnet)
		return []Operation{addOperation("/metadata/labels", labels)}
	}
	labels[application.LabelSubnet] = s.Name
	patch := []Operation{addOperation("/metadata/labels", labels)}
	written, err := decode[struct{ Spec map[string]any }](poolJSON)
	if err != nil || p.Spec.PerNode != nil {
		return patch
	}
	if gateway, err := netip.ParseAddr(s.Spec.Gateway); err == nil && written.Spec["gateway"] == nil && !p.Spec.Has(gateway) {
		patch = append(patch, addOperation("/spec/gateway", s.Spec.Gateway))
	}
	if len(s.Spec.Routes) > 0 && written.Spec["routes"] == nil {
		patch = append(patch, addOperation("/spec/routes", s.Spec.Routes))
	}
	return patch
}

// computeMembershipPatch returns [MembershipPatch] for the pool in a request. It reads no SpiderSubnet for an
// automatic pool, nor for an update that keeps the pool's network and label.
func (h *Handler) computeMembershipPatch(ctx context.Context, q *admissionv1.AdmissionRequest, poolJSON []byte) ([]Operation, error) {
	is, err := decode[v2beta1.SpiderIPPool](poolJSON)
	if err != nil || application.IsAutomatic(is) {
		return nil, nil
	}
	was, err := decode[v2beta1.SpiderIPPool](q.OldObject.Raw)
	if err == nil && is.Spec.Subnet == was.Spec.Subnet && is.Labels[application.LabelSubnet] == was.Labels[application.LabelSubnet] {
		return nil, nil
	}
	subnets, known, err := h.listSubnets(ctx)
	if !known {
		return nil, err
	}
	return MembershipPatch(poolJSON, subnets), nil
}

// ValidatePoolInSubnets validates a pool against the SpiderSubnets. was is the pool before the update, or nil for a
// new pool. For an update, only the faults that it adds or makes worse are reported.
func ValidatePoolInSubnets(is, was *v2beta1.SpiderIPPool, subnets []*v2beta1.SpiderSubnet) field.ErrorList {
	if s := subnetWithOtherNetwork(is, subnets); s != nil && was == nil {
		return field.ErrorList{field.Invalid(field.NewPath("spec", "subnet"), is.Spec.Subnet, fmt.Sprintf(
			"overlaps subnet %s of SpiderSubnet %q, and is not the same: use %[1]s, or a network beside it. If the network has grown, change the SpiderSubnet first",
			s.Spec.Subnet, s.Name))}
	}
	return errorsForNewFaults(is, was, func(p *v2beta1.SpiderIPPool) []fault { return outsideSubnetFaults(p, subnets) })
}

// subnetWithOtherNetwork returns a SpiderSubnet whose network overlaps a pool's network without being equal to it,
// or nil.
func subnetWithOtherNetwork(p *v2beta1.SpiderIPPool, subnets []*v2beta1.SpiderSubnet) *v2beta1.SpiderSubnet {
	for _, s := range subnets {
		if s.DeletionTimestamp == nil && s.Spec.Subnet != p.Spec.Subnet && NetworksOverlap(s.Spec.Subnet, p.Spec.Subnet) {
			return s
		}
	}
	return nil
}

// otherNetworkWarnings warns if a pool's network overlaps the network of a SpiderSubnet without being equal to it.
func otherNetworkWarnings(p *v2beta1.SpiderIPPool, subnets []*v2beta1.SpiderSubnet) []string {
	s := subnetWithOtherNetwork(p, subnets)
	if s == nil {
		return nil
	}
	return []string{fmt.Sprintf("spec.subnet is %s, and SpiderSubnet %s has %s: give both the same", p.Spec.Subnet, s.Name, s.Spec.Subnet)}
}

// outsideSubnetFaults returns a fault if a pool has addresses that its SpiderSubnet lacks.
func outsideSubnetFaults(p *v2beta1.SpiderIPPool, subnets []*v2beta1.SpiderSubnet) []fault {
	s := SubnetOfPool(p, subnets)
	if s == nil {
		return nil
	}
	addrs, _ := s.Spec.AsPool().Addresses() // An invalid SpiderSubnet restricts nothing.
	outside := addressesOutsideSubnet(p, addrs)
	if outside == nil {
		return nil
	}
	return []fault{{rule: "SpiderSubnet " + s.Name, addrs: outside, toError: func(outside *netipx.IPSet) *field.Error {
		return field.Invalid(field.NewPath("spec", "ips"), formatRanges(outside), fmt.Sprintf(
			"not among the addresses of SpiderSubnet %q (%s): choose addresses that it has, or add these to its spec.ips first",
			s.Name, cmp.Or(formatRanges(addrs), "none")))
	}}}
}

// addressesOutsideSubnet returns the addresses of a pool that are not in subnetAddrs. The result is nil if no pod
// can get any of them, if the pool is invalid, or if subnetAddrs is nil.
func addressesOutsideSubnet(p *v2beta1.SpiderIPPool, subnetAddrs *netipx.IPSet) *netipx.IPSet {
	addrs, err := p.Spec.Addresses()
	if err != nil || subnetAddrs == nil {
		return nil
	}
	outside := subtractSet(addrs, subnetAddrs)
	if p.Spec.PerNode.Count(outside) == 0 {
		return nil
	}
	return outside
}
