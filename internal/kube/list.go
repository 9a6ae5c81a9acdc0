package kube

import (
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/pager"
)

// ListPageSize is the number of objects in one page of a list, unless [metav1.ListOptions].Limit is set.
const ListPageSize = 500

// ForEachListed calls do for each object that list returns. It fetches page by page, so that listing a large
// cluster needs little memory. T is the item type of the list L, such as *corev1.Pod.
func ForEachListed[T any, L runtime.Object](ctx context.Context, list func(context.Context, metav1.ListOptions) (L, error), o metav1.ListOptions, visit func(T)) error {
	pages := pager.New(func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) { return list(ctx, o) })
	pages.PageSize, pages.PageBufferSize = ListPageSize, 0
	return pages.EachListItem(ctx, o, func(object runtime.Object) error {
		if t, ok := object.(T); ok {
			visit(t)
		}
		return nil
	})
}
