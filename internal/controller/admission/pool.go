package admission

import (
	"fmt"
	"net/netip"
	"slices"

	"go4.org/netipx"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// ValidatePool validates a pool, alone and against the other pools. others may include the pool itself, and pools
// that are being deleted are ignored. was is the pool before the update, or nil for a new pool. For an
// update, ValidatePool reports only the faults that the update adds or makes worse.
//
// ValidatePool does not check whether an update drops addresses in use, see [AddressesRemovedFromPool].
func ValidatePool(is, was *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool, r Rules) field.ErrorList {
	if was == nil {
		return errorsForNewFaults(poolFaults(is, others, r, false), nil)
	}
	if equality.Semantic.DeepEqual(is.Spec, was.Spec) {
		return nil
	}
	// A deleted pool only serves its remaining pods, so adding addresses has no effect unless the deletion is
	// canceled.
	if is.DeletionTimestamp != nil && is.Annotations[AnnotationKeepPool] != "true" && !isEmpty(AddressesRemovedFromPool(was, is)) {
		return field.ErrorList{field.Forbidden(field.NewPath("spec"), fmt.Sprintf(
			"pool %q is being deleted and assigns no more addresses: create it again once it is gone. Its pods keep their addresses", is.Name))}
	}
	return errorsForNewFaults(poolFaults(is, others, r, true), poolFaults(was, others, r, true))
}

// AddressesRemovedFromPool returns the addresses that an update removes from a pool. The result is empty if
// either version is invalid, because its addresses are then unknown.
func AddressesRemovedFromPool(is, was *v2beta1.SpiderIPPool) *netipx.IPSet {
	before, err := was.Spec.Addresses()
	if err != nil {
		return &netipx.IPSet{}
	}
	after, err := is.Spec.Addresses()
	if err != nil {
		return &netipx.IPSet{}
	}
	return subtractSet(before, after)
}

// poolFaults returns the rules that a pool violates. alreadyStored is false for a new pool. Only a stored
// pool may have a subnet that overlaps another pool's subnet without being equal to it. That exception lets a
// user enlarge a network by updating its pools one at a time.
func poolFaults(p *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool, r Rules, alreadyStored bool) []fault {
	spec := field.NewPath("spec")
	faults := append(labelSelectorFaults(p, spec), duplicateRouteFaults(p, spec)...)
	subnet, err := p.Spec.Prefix()
	if err != nil {
		return append(faults, newFault(err.Error(), field.Invalid(spec.Child("subnet"), p.Spec.Subnet, "want a network like 10.6.0.0/16 or fd00:6::/112")))
	}
	faults = append(faults, disabledIPFamilyFaults(p, spec, r)...)
	addrs, err := p.Spec.Addresses()
	if err != nil && p.Spec.PerNode != nil {
		faults = append(faults, newFault(err.Error(), field.Invalid(spec.Child("perNode"), field.OmitValueType{}, err.Error())))
	} else if err != nil { // The schema rejects these errors too.
		faults = append(faults, newFault(err.Error(), field.Invalid(spec.Child("ips"), field.OmitValueType{}, err.Error())))
	} else if gw, err := netip.ParseAddr(p.Spec.Gateway); err == nil && addrs.Contains(gw) {
		faults = append(faults, newFault("gateway "+gw.String(), field.Invalid(spec.Child("gateway"), p.Spec.Gateway,
			"gateway is among ips, so that a pod could get the router's address: take it out of ips or put it into excludeIPs")))
	}
	for i := range others {
		if o := &others[i]; o.Name != p.Name && o.DeletionTimestamp == nil {
			if f, differ := subnetMismatchFault(subnet, o); differ && !alreadyStored {
				faults = append(faults, f)
				continue
			}
			if alreadyStored || !application.Displaces(p, o) {
				faults = append(faults, addressOverlapFaults(subnet, addrs, o)...)
			}
		}
	}
	return faults
}

// disabledIPFamilyFaults rejects a pool whose IP family is disabled, because no pod could get an address from it.
func disabledIPFamilyFaults(p *v2beta1.SpiderIPPool, spec *field.Path, r Rules) []fault {
	version := p.Spec.Family()
	enabledIPv4 := version == 4 && !r.NoIPv4
	enabledIPv6 := version == 6 && !r.NoIPv6
	if enabledIPv4 || enabledIPv6 {
		return nil
	}
	return []fault{newFault("family", field.Forbidden(spec.Child("ipVersion"), fmt.Sprintf(
		"IPv%d is switched off in this cluster: set the chart's value ipam.enableIPv%[1]d to true, or use a subnet of the other family", version)))}
}

// subnetMismatchFault returns a fault if the subnet overlaps the other pool's subnet without being equal to it.
func subnetMismatchFault(subnet netip.Prefix, other *v2beta1.SpiderIPPool) (f fault, differ bool) {
	its, err := other.Spec.Prefix()
	if err != nil || its == subnet || !subnet.Overlaps(its) {
		return fault{}, false
	}
	remedy := fmt.Sprintf("and is not the same: pools of one network have one subnet, so use %s, or a network beside it", its)
	if subnet.Bits() < its.Bits() {
		remedy = fmt.Sprintf(`which is smaller: if the network has grown, change that pool first (its pods go on): kubectl patch spiderippool %s --type merge -p '{"spec":{"subnet":"%s"}}'`, other.Name, subnet)
	}
	return newFault("subnet "+other.Name, field.Invalid(field.NewPath("spec", "subnet"), subnet.String(), fmt.Sprintf(
		"overlaps subnet %s of pool %q, %s", its, other.Name, remedy))), true
}

// addressOverlapFaults returns a fault if a pool shares addresses with the other pool. addrs is nil if the pool's
// addresses are unknown.
func addressOverlapFaults(subnet netip.Prefix, addrs *netipx.IPSet, other *v2beta1.SpiderIPPool) []fault {
	if its, err := other.Spec.Prefix(); err != nil || !subnet.Overlaps(its) {
		return nil
	}
	spec := field.NewPath("spec")
	has, err := other.Spec.Addresses()
	if err != nil || addrs == nil {
		return nil
	}
	both := intersectSets(addrs, has)
	if isEmpty(both) {
		return nil
	}
	return []fault{{rule: "ips " + other.Name, addrs: both, toError: func(both *netipx.IPSet) *field.Error {
		verb, them, instead := "are", "them", ""
		if isSingleAddress(both) {
			verb, them = "is", "it"
		}
		if isEmpty(subtractSet(has, addrs)) {
			instead = fmt.Sprintf(". If this pool is to replace pool %s, delete that one first: its pods keep their addresses", other.Name)
		}
		return field.Invalid(spec.Child("ips"), formatRanges(both), fmt.Sprintf(
			"%s also in pool %q: take %s out of one of the two pools, or exclude %[3]s there with excludeIPs%s", verb, other.Name, them, instead))
	}}}
}

// duplicateRouteFaults finds two routes to one network in different notations. The schema compares
// only the text.
func duplicateRouteFaults(p *v2beta1.SpiderIPPool, spec *field.Path) []fault {
	var faults []fault
	var seen []netip.Prefix
	for i, r := range p.Spec.Routes {
		dst, err := netip.ParsePrefix(r.Dst)
		if err != nil {
			continue // The schema reports this error.
		}
		if slices.Contains(seen, dst.Masked()) {
			faults = append(faults, newFault("route "+dst.Masked().String(), &field.Error{
				Type: field.ErrorTypeDuplicate, Field: spec.Child("routes").Index(i).Child("dst").String(), BadValue: r.Dst,
				Detail: "another route goes to this network: keep one",
			}))
		}
		seen = append(seen, dst.Masked())
	}
	return faults
}

// labelSelectorFaults finds invalid label keys and values in the pool's selectors. A fault is identified by the
// selector's name, because its message is not stable: the message names an arbitrary one of several invalid
// labels.
func labelSelectorFaults(p *v2beta1.SpiderIPPool, spec *field.Path) []fault {
	var faults []fault
	for _, s := range []struct {
		name     string
		selector *metav1.LabelSelector
	}{
		{"podAffinity", p.Spec.PodAffinity},
		{"namespaceAffinity", p.Spec.NamespaceAffinity},
		{"nodeAffinity", p.Spec.NodeAffinity},
	} {
		if _, err := metav1.LabelSelectorAsSelector(s.selector); err != nil {
			faults = append(faults, newFault(s.name, field.Invalid(spec.Child(s.name), field.OmitValueType{},
				fmt.Sprintf("%s: write keys and values as labels have them", err))))
		}
	}
	return faults
}
