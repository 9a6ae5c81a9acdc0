package admission

import (
	"context"
	"fmt"
	"slices"
	"strings"

	admissionv1 "k8s.io/api/admission/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/holder"
)

const (
	// AnnotationDeleteInUse of a pool, if "true", lets a deleted pool go at once, although pods have its addresses.
	AnnotationDeleteInUse = "holdfast.dev/delete-in-use"
	// AnnotationKeepPool of a deleted pool, if "true", takes its deletion back.
	AnnotationKeepPool = "holdfast.dev/keep-pool"
)

// isDeletion reports whether a request deletes a pool. A request that deletes several has no object;
// one for each of them follows.
func isDeletion(q *admissionv1.AdmissionRequest) bool {
	return q.Operation == admissionv1.Delete && len(q.OldObject.Raw) > 0 &&
		q.Resource.Group == v2beta1.GroupVersion().Group && q.Resource.Resource == "spiderippools" && q.SubResource == ""
}

// deletion allows the deletion of a pool, and says what becomes of it if pods have or keep its addresses: it stays
// until they have gone, because of its finalizer.
func (h *Handler) deletion(ctx context.Context, q *admissionv1.AdmissionRequest) (*admissionv1.AdmissionResponse, error) {
	p, err := decode[v2beta1.SpiderIPPool](q.OldObject.Raw)
	if err != nil {
		return nil, err
	}
	others, err := h.records.pools(ctx)
	if err != nil {
		return nil, err
	}
	users, err := h.records.usersOfPool(ctx, p, others)
	if err != nil {
		return nil, err
	}
	allowed := &admissionv1.AdmissionResponse{Allowed: true}
	switch {
	case len(users) == 0 || p.DeletionTimestamp != nil:
	case p.Annotations[AnnotationDeleteInUse] == "true" || !slices.Contains(p.Finalizers, v2beta1.Finalizer):
		allowed.Warnings = []string{usedBy(users) + ". Pods keep their addresses, and new ones get none until a pool has these addresses again"}
	default:
		allowed.Warnings = []string{fmt.Sprintf("%s: it stays until they have gone, and new pods get none", usedBy(users)),
			fmt.Sprintf("To take the deletion back: kubectl annotate spiderippool %s %s=true", p.Name, AnnotationKeepPool)}
	}
	return allowed, nil
}

// usedBy says how many pods have addresses of a pool, and names the first ones.
func usedBy(users users) string {
	var pods []string
	for _, u := range users {
		pods = append(pods, strings.TrimPrefix(u.String(), "pod "))
	}
	slices.Sort(pods)
	pods = slices.Compact(pods)
	if len(pods) == 1 {
		return "1 pod has addresses of the pool (" + pods[0] + ")"
	}
	return fmt.Sprintf("%d pods have addresses of the pool (%s)", len(pods), holder.Few(pods, shown))
}
