package admission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"go4.org/netipx"
	admissionv1 "k8s.io/api/admission/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/lease"
)

// isPodOrStatefulSetRequest reports whether an admission request is about a pod or a StatefulSet. The API
// server sends the webhook only those that ask for static addresses, and StatefulSets with a retention policy
// for addresses.
func isPodOrStatefulSetRequest(q *admissionv1.AdmissionRequest) bool {
	statefulSet := q.Resource.Group == "apps" && q.Resource.Resource == "statefulsets"
	pod := q.Resource.Group == "" && q.Resource.Resource == "pods"
	return (statefulSet || pod) && q.SubResource == ""
}

// validateWorkload validates the annotations of a pod or a StatefulSet. For an update, it checks only what
// has changed.
func (h *Handler) validateWorkload(ctx context.Context, q *admissionv1.AdmissionRequest) (verdict, error) {
	if q.Resource.Resource == "pods" {
		return decodeAndValidate(ctx, q, func(ctx context.Context, is, was *corev1.Pod) (verdict, error) {
			if was != nil {
				return verdict{}, nil
			}
			is.Name = cmp.Or(is.Name, q.Name)
			at := annotationPath(selection.AddressesAnnotation)
			asked, err := staticAddressesOfPod(is)
			if err != nil {
				return rejectInvalidAddressAnnotation(at, is.Annotations, err)
			}
			return h.validateStaticAddresses(ctx, q, is, asked, at)
		})
	}
	return decodeAndValidate(ctx, q, func(ctx context.Context, is, was *appsv1.StatefulSet) (verdict, error) {
		if errs := retentionPolicyErrors(is, was); len(errs) > 0 || is.DeletionTimestamp != nil {
			return verdict{errs: errs}, nil
		}
		const key = selection.AddressesAnnotation
		template := &is.Spec.Template
		at := field.NewPath("spec", "template", "metadata", "annotations").Key(key)
		asked, err := staticAddressesOfStatefulSet(is)
		changed := was == nil || template.Annotations[key] != was.Spec.Template.Annotations[key]
		if err != nil && changed {
			return rejectInvalidAddressAnnotation(at, template.Annotations, err)
		}
		if was != nil {
			before, _ := staticAddressesOfStatefulSet(was) // If the old annotation is invalid, it requested no address.
			for addr := range before {
				delete(asked, addr)
			}
		}
		v, err := h.validateStaticAddresses(ctx, q, &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}, asked, at)
		if err != nil || len(v.errs) > 0 || !changed {
			return v, err
		}
		ofEdit, err := h.validateListEdit(ctx, is, was, at)
		return verdict{errs: ofEdit.errs, warnings: append(v.warnings, ofEdit.warnings...)}, err
	})
}

// rejectInvalidAddressAnnotation turns a syntax error in the static-address annotation into a rejection. Any
// other error is returned unchanged.
func rejectInvalidAddressAnnotation(at *field.Path, annotations map[string]string, err error) (verdict, error) {
	if wrong, ok := errors.AsType[*selection.InputError](err); ok {
		return verdict{errs: field.ErrorList{field.Invalid(at, annotations[selection.AddressesAnnotation], wrong.Reason)}}, nil
	}
	return verdict{}, err
}

// staticAddresses maps each requested static address to the name of its interface in the annotation.
type staticAddresses map[netip.Addr]string

// set returns the addresses without their interfaces.
func (asked staticAddresses) set() *netipx.IPSet {
	return modifiedCopyOfSet(nil, func(b *netipx.IPSetBuilder) {
		for addr := range asked {
			b.Add(addr)
		}
	})
}

// keepCheckedBlocks drops the addresses beyond [bounded.CheckedBlocks], because each block costs a request. It
// returns an error if it has dropped any.
func (asked staticAddresses) keepCheckedBlocks() error {
	blocks := map[netip.Prefix]bool{}
	for _, addr := range slices.SortedFunc(maps.Keys(asked), netip.Addr.Compare) {
		if blocks[lease.BlockOf(addr)] = true; len(blocks) > bounded.CheckedBlocks {
			delete(asked, addr)
		}
	}
	return bounded.Check(len(blocks), bounded.CheckedBlocks, "IPBlocks")
}

// staticAddressesOfPod returns the static addresses that a pod requests, by the same rules as
// [selection.Input.Choices]. If a StatefulSet or an operator has created the pod, the annotation may list one
// address per replica. The pod then requests only the address at its own ordinal.
func staticAddressesOfPod(pod *corev1.Pod) (staticAddresses, error) {
	ordinal, ordered := identity.Ordinal(pod)
	return selectStaticAddresses(pod.Annotations, &pod.Spec, func(i, length int) bool {
		if ordered && (length > 1 || identity.IsOfAnyStatefulSet(pod)) {
			return i == int(ordinal)
		}
		return length == 1
	})
}

// staticAddressesOfStatefulSet returns the static addresses that the pod template requests for a StatefulSet's
// replicas at the current scale.
func staticAddressesOfStatefulSet(set *appsv1.StatefulSet) (staticAddresses, error) {
	window := identity.StatefulSetOrdinalsOf(set)
	return selectStaticAddresses(set.Spec.Template.Annotations, &set.Spec.Template.Spec, func(i, _ int) bool { return window.Wants(int32(i)) })
}

// selectStaticAddresses returns a selection of the addresses in the static-address annotation. The annotation
// has one list per interface and IP version. An address is selected if wants returns true for its index and
// the length of its list. A pod with hostNetwork requests no address.
func selectStaticAddresses(annotations map[string]string, spec *corev1.PodSpec, wants func(i, length int) bool) (staticAddresses, error) {
	byInterface, err := selection.StaticAddressesByInterface(annotations)
	if err != nil || spec.HostNetwork {
		return nil, err
	}
	asked := staticAddresses{}
	for ifname, all := range byInterface {
		name := bounded.Name(ifname)
		for _, other := range []func(netip.Addr) bool{netip.Addr.Is6, netip.Addr.Is4} {
			list := slices.DeleteFunc(slices.Clone(all), other)
			isWhole := ifname == selection.AnyInterface && wantsWholePlainList(annotations, len(list), wants)
			for i, addr := range list {
				if isWhole || wants(i, len(list)) {
					asked[addr] = name
				}
			}
		}
	}
	return asked, nil
}

// wantsWholePlainList reports whether a plain list has as many addresses as the pod's networks need for all wanted
// ordinals. Only the pools tell which ordinal of which interface gets each.
func wantsWholePlainList(annotations map[string]string, length int, wants func(i, length int) bool) bool {
	networks := len(selection.NamedNetworks(&corev1.Pod{Annotations: annotations}, ""))
	return networks > 1 && length%networks == 0 && wants(0, length/networks) && wants(length/networks-1, length/networks)
}

// validateStaticAddresses rejects the requested addresses that another pod uses or that are pinned to it. It
// only warns about addresses that another pod is about to release, and about those of the same name in another
// namespace, so that a restored or cloned namespace applies. The argument pod is the pod in the
// request, or the pod template of a StatefulSet.
func (h *Handler) validateStaticAddresses(ctx context.Context, q *admissionv1.AdmissionRequest, pod *corev1.Pod, asked staticAddresses, at *field.Path) (verdict, error) {
	if len(asked) == 0 {
		return verdict{}, nil
	}
	h.reader.dropOverriddenByIPAMClaims(ctx, q.Namespace, pod, asked)
	var v verdict
	if err := asked.keepCheckedBlocks(); err != nil {
		v.warnings = []string{fmt.Sprintf("%s: only the lowest addresses are checked, because %v", selection.AddressesAnnotation, err)}
	}
	holders, err := h.reader.findHolders(ctx, asked.set(), holder.PoolScope{})
	if err != nil {
		return verdict{}, err
	}
	ofOriginal := holderByAddress{}
	staying, leaving := h.reader.splitKeptAndReleasingAddresses(ctx, holders, func(c *holder.Evidence) bool {
		isNamesake := isNamedLikeRequestedWorkload(c, q, pod)
		if isNamesake && c.Holder.Namespace != q.Namespace {
			ofOriginal[c.Addr] = *c
		}
		return c.Unknown == "" && !isNamesake
	})
	if len(ofOriginal) > 0 {
		v.warnings = append(v.warnings, fmt.Sprintf("%s: pods wait as long as their namesakes in another namespace have their addresses: %s",
			selection.AddressesAnnotation, formatHolders(ofOriginal)))
	}
	for _, addr := range slices.SortedFunc(maps.Keys(staying), netip.Addr.Compare) {
		user := staying[addr]
		v.errs = append(v.errs, field.Forbidden(at, fmt.Sprintf("%s is taken by %s: choose another address, or free it first%s",
			addr, &user, selection.RenumberAdvice(q.Namespace, user.Holder, addr))))
	}
	if len(leaving) > 0 {
		v.warnings = append(v.warnings, fmt.Sprintf("%s: pods wait for addresses that are not released yet: %s", selection.AddressesAnnotation, formatHolders(leaving)))
	}
	return v, nil
}

// dropOverriddenByIPAMClaims removes from asked the static addresses that the pod will not get because it
// refers to an IPAMClaim. An address in the IPAMClaim replaces the static address with the same interface and
// IP version. An IPAMClaim that cannot be read is ignored.
func (r apiReader) dropOverriddenByIPAMClaims(ctx context.Context, namespace string, pod *corev1.Pod, asked staticAddresses) {
	hashed := map[string]string{}
	for named := range sets.New(slices.Collect(maps.Values(asked))...) {
		hashed[named] = selection.KubeVirtInterfaceName(named)
	}
	for ifname, name := range selection.IPAMClaimNamesByInterface(pod) {
		if name == "" {
			continue
		}
		request := r.newGetRequest("/apis/"+ipamclaim.GroupVersion().String(), "namespaces", namespace, "ipamclaims").
			Param("fieldSelector", metav1.SingleObject(metav1.ObjectMeta{Name: name}).FieldSelector)
		var list ipamclaim.IPAMClaimList
		if r.fetchAndDecodeJSON(ctx, request, &list) != nil || len(list.Items) != 1 {
			continue
		}
		for _, override := range list.Items[0].Status.Addresses() {
			maps.DeleteFunc(asked, func(addr netip.Addr, named string) bool {
				sameInterface := named == ifname || hashed[named] == ifname || named == selection.AnyInterface
				return sameInterface && addr.Is4() == override.Is4()
			})
		}
	}
}

// isNamedLikeRequestedWorkload reports whether the holder of an address has the name of the pod in the request, of that
// pod's virtual machine, or of a pod of the StatefulSet in the request. It may be in any namespace.
func isNamedLikeRequestedWorkload(e *holder.Evidence, q *admissionv1.AdmissionRequest, pod *corev1.Pod) bool {
	if e.Holder.EndsWithLease() || e.Unknown != "" {
		return false
	}
	if machine, ok := identity.VirtualMachineNameOf(pod); ok && e.Holder.Kind == lease.HolderMachine {
		return e.Holder.Name == machine
	}
	set, _, ok := identity.SplitStatefulSetPodName(e.Holder.Name)
	inSameSet := ok && set == q.Name && q.Resource.Resource == "statefulsets"
	return e.Holder.Name == q.Name || inSameSet
}

// retentionPolicyErrors validates a StatefulSet's retention policy for addresses. An unchanged policy always
// passes. was is nil for a new StatefulSet.
func retentionPolicyErrors(is, was *appsv1.StatefulSet) field.ErrorList {
	text := is.Annotations[identity.RetentionAnnotation]
	_, err := identity.ParseRetention(text)
	unchanged := was != nil && text == was.Annotations[identity.RetentionAnnotation]
	if err == nil || unchanged {
		return nil
	}
	return field.ErrorList{field.Invalid(annotationPath(identity.RetentionAnnotation), text, err.Error())}
}
