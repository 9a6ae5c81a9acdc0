package kube

import (
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/pager"
)

// PageSize is how many objects one answer of the API server has, unless [metav1.ListOptions].Limit
// says otherwise.
const PageSize = 500

// Each calls do for each object that list returns, page by page, so that a list of a large cluster needs
// little memory. T is a pointer to an item of the list L.
func Each[T any, L runtime.Object](ctx context.Context, list func(context.Context, metav1.ListOptions) (L, error), o metav1.ListOptions, do func(T)) error {
	pages := pager.New(func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) { return list(ctx, o) })
	pages.PageSize, pages.PageBufferSize = PageSize, 0
	return pages.EachListItem(ctx, o, func(object runtime.Object) error {
		if t, ok := object.(T); ok {
			do(t)
		}
		return nil
	})
}
