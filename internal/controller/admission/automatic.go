package admission

import (
	"context"
	"fmt"

	admissionv1 "k8s.io/api/admission/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/application"
)

// isFromPoolController reports whether a request comes from the reconciler that writes automatic pools.
func isFromPoolController(q *admissionv1.AdmissionRequest) bool {
	options, err := decode[metav1.UpdateOptions](q.Options.Raw) // The options of a creation have the same field.
	return err == nil && options.FieldManager == application.FieldManager
}

// validateControllerWrite validates the controller's write of an automatic pool. The controller plans from its
// caches, so only the two results of a stale cache are checked: an address that another pool of the SpiderSubnet
// has, and the removal of an address in use. A write thus costs one list, of the pools of its SpiderSubnet. Its
// network may differ from theirs, because new applications need pools while the network grows.
func (h *Handler) validateControllerWrite(ctx context.Context, is, was *v2beta1.SpiderIPPool) (verdict, error) {
	if was == nil || !isEmpty(AddressesRemovedFromPool(was, is)) {
		selector := labels.Set{application.LabelSubnet: is.Labels[application.LabelSubnet]}
		siblings, err := h.reader.listPoolsWithLabels(ctx, selector.String())
		if err != nil {
			return verdict{}, err
		}
		var before []fault
		if was != nil {
			before = poolFaults(was, siblings, h.config.Rules, true)
		}
		if errs := errorsForNewFaults(poolFaults(is, siblings, h.config.Rules, true), before); len(errs) > 0 {
			return verdict{errs: errs}, nil
		}
	}
	if was == nil || isEmpty(AddressesRemovedFromPool(is, was)) {
		return verdict{}, nil
	}
	others, err := h.reader.listPools(ctx)
	if err != nil {
		return verdict{}, err
	}
	return h.validateRemovedAddresses(ctx, is, was, others)
}

// automaticPoolEditErrors refuses a person's change of the addresses of an automatic pool, which the controller
// would undo. Another notation of the same addresses is no change.
func automaticPoolEditErrors(is, was *v2beta1.SpiderIPPool) field.ErrorList {
	if was == nil || !application.IsAutomatic(was) || !application.IsAutomatic(is) {
		return nil
	}
	var path *field.Path
	switch {
	case changesRanges(is.Spec.IPs, was.Spec.IPs):
		path = field.NewPath("spec", "ips")
	case changesRanges(is.Spec.ExcludeIPs, was.Spec.ExcludeIPs):
		path = field.NewPath("spec", "excludeIPs")
	default:
		return nil
	}
	key := application.KeyOfPool(was)
	return field.ErrorList{field.Forbidden(path, fmt.Sprintf(
		"the controller chooses the addresses of this automatic pool from SpiderSubnet %s: to change their number, set the annotation %s in the pod template of %s. "+
			"To keep an address out of the pool, put it into a SpiderReservedIP", key.Subnet, application.SizeAnnotation, key.Application))}
}

// changesRanges reports whether two lists name different addresses. The correction of an invalid list does not
// count, because the controller leaves an invalid pool alone.
func changesRanges(is, was v2beta1.Ranges) bool {
	before, err := v2beta1.ParseRanges(was)
	if err != nil {
		return false
	}
	after, err := v2beta1.ParseRanges(is)
	return err != nil || !after.Equal(before)
}
