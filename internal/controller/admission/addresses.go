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
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/selection"
)

// isWorkload reports whether a request is about a pod or a StatefulSet. API servers send only those that
// ask for static addresses, and StatefulSets that say how long addresses are kept.
func isWorkload(q *admissionv1.AdmissionRequest) bool {
	return q.SubResource == "" && (q.Resource.Group == "apps" && q.Resource.Resource == "statefulsets" || q.Resource.Group == "" && q.Resource.Resource == "pods")
}

// workload judges the annotations of a pod or a StatefulSet, as far as they are new.
func (h *Handler) workload(ctx context.Context, q *admissionv1.AdmissionRequest) (verdict, error) {
	if q.Resource.Resource == "pods" {
		return judge(ctx, q, func(ctx context.Context, is, was *corev1.Pod) (verdict, error) {
			if was != nil {
				return verdict{}, nil
			}
			is.Name = cmp.Or(is.Name, q.Name)
			at := annotation(selection.AddressesAnnotation)
			asked, err := askedByPod(is)
			if err != nil {
				return unreadable(at, is.Annotations, err)
			}
			return h.addresses(ctx, q, is, asked, at)
		})
	}
	return judge(ctx, q, func(ctx context.Context, is, was *appsv1.StatefulSet) (verdict, error) {
		if errs := retentionFaults(is, was); len(errs) > 0 || is.DeletionTimestamp != nil {
			return verdict{errs: errs}, nil
		}
		const key = selection.AddressesAnnotation
		template := &is.Spec.Template
		at := field.NewPath("spec", "template", "metadata", "annotations").Key(key)
		asked, err := askedBySet(is)
		if err != nil && (was == nil || template.Annotations[key] != was.Spec.Template.Annotations[key]) {
			return unreadable(at, template.Annotations, err)
		}
		if was != nil {
			before, _ := askedBySet(was) // an invalid annotation has asked for no address
			for addr := range before {
				delete(asked, addr)
			}
		}
		return h.addresses(ctx, q, &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}, asked, at)
	})
}

// unreadable refuses an annotation that is not valid.
func unreadable(at *field.Path, annotations map[string]string, err error) (verdict, error) {
	if wrong, ok := errors.AsType[*selection.InputError](err); ok {
		return verdict{errs: field.ErrorList{field.Invalid(at, annotations[selection.AddressesAnnotation], wrong.Reason)}}, nil
	}
	return verdict{}, err
}

// asks has the static addresses that pods ask for, each with the name of its interface in the annotation.
type asks map[netip.Addr]string

// askedByPod returns the addresses of its annotation that a pod asks for, as [selection.Input.Choices] does. The pod
// of a StatefulSet or of an operator may carry the list of all ordinals.
func askedByPod(pod *corev1.Pod) (asks, error) {
	ordinal, ordered := identity.Ordinal(pod)
	return askedOf(pod.Annotations, &pod.Spec, func(i, length int) bool {
		if ordered && (length > 1 || metav1.GetControllerOf(pod).Kind == "StatefulSet") {
			return i == int(ordinal)
		}
		return length == 1
	})
}

// askedBySet returns the addresses of the ordinals that a StatefulSet wants.
func askedBySet(set *appsv1.StatefulSet) (asks, error) {
	window := identity.WindowOf(set)
	return askedOf(set.Spec.Template.Annotations, &set.Spec.Template.Spec, func(i, _ int) bool { return window.Wants(int32(i)) })
}

// askedOf returns the addresses at some places of the annotation's lists. Each interface has a list for each IP
// version. A pod in the network of its node asks for no address.
func askedOf(annotations map[string]string, spec *corev1.PodSpec, wants func(i, length int) bool) (asks, error) {
	byInterface, err := selection.ListedAddresses(annotations)
	if err != nil || spec.HostNetwork {
		return nil, err
	}
	asked := asks{}
	for ifname, all := range byInterface {
		for _, other := range []func(netip.Addr) bool{netip.Addr.Is6, netip.Addr.Is4} {
			list := slices.DeleteFunc(slices.Clone(all), other)
			for i, addr := range list {
				if wants(i, len(list)) {
					asked[addr] = ifname
				}
			}
		}
	}
	return asked, nil
}

// addresses refuses addresses that another pod has or keeps, and warns of those that another pod is about to give
// up. pod is that of the request, or the template of its StatefulSet.
func (h *Handler) addresses(ctx context.Context, q *admissionv1.AdmissionRequest, pod *corev1.Pod, asked asks, at *field.Path) (verdict, error) {
	if len(asked) == 0 {
		return verdict{}, nil
	}
	h.records.dropClaimed(ctx, q.Namespace, pod, asked)
	holders, err := h.records.holdersOf(ctx, combined(nil, func(b *netipx.IPSetBuilder) {
		for addr := range asked {
			b.Add(addr)
		}
	}), source{})
	if err != nil {
		return verdict{}, err
	}
	staying, leaving := h.records.sift(ctx, holders, func(c *holder.Claim) bool { return c.Unknown == "" && !isOwn(c, q, pod) })
	var v verdict
	for _, addr := range slices.SortedFunc(maps.Keys(staying), netip.Addr.Compare) {
		user := staying[addr]
		v.errs = append(v.errs, field.Forbidden(at, fmt.Sprintf("%s is taken by %s: choose another address, or free it first", addr, &user)))
	}
	if len(leaving) > 0 {
		v.warnings = []string{fmt.Sprintf("%s: pods wait for addresses that are not released yet: %s", selection.AddressesAnnotation, withUsers(leaving))}
	}
	return v, nil
}

// dropClaimed removes the addresses from asked that the pod will not ask for: an IPAMClaim takes precedence over the
// annotation on its interface, in each IP version in which it has an address. A claim that cannot be read is ignored.
func (r records) dropClaimed(ctx context.Context, namespace string, pod *corev1.Pod, asked asks) {
	for ifname, name := range selection.IPAMClaims(pod) {
		var list ipamclaim.IPAMClaimList
		if name == "" || r.read(ctx, r.request("/apis/"+ipamclaim.GroupVersion().String(), "namespaces", namespace, "ipamclaims").
			Param("fieldSelector", metav1.SingleObject(metav1.ObjectMeta{Name: name}).FieldSelector), &list) != nil || len(list.Items) != 1 {
			continue
		}
		for _, claimed := range list.Items[0].Status.Addresses() {
			maps.DeleteFunc(asked, func(addr netip.Addr, named string) bool {
				return addr.Is4() == claimed.Is4() && (named == ifname || selection.MachineInterface(named) == ifname)
			})
		}
	}
}

// isOwn reports whether a holder is the pod of a request, its virtual machine, or a pod of the StatefulSet.
func isOwn(holder *holder.Claim, q *admissionv1.AdmissionRequest, pod *corev1.Pod) bool {
	if holder.By.Namespace != q.Namespace {
		return false
	}
	if machine, ok := identity.MachineOf(pod); ok && holder.By.Kind == identity.KindMachine {
		return holder.By.Pod == machine
	}
	set, _, ok := identity.SplitPodName(holder.By.Pod)
	return holder.By.Pod == q.Name || ok && set == q.Name && q.Resource.Resource == "statefulsets"
}
