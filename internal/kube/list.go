package kube

import (
	"cmp"
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// ListPageSize is the number of objects in one page of a list, unless [metav1.ListOptions].Limit is set.
const ListPageSize = 500

// ForEachListed calls do for each object that list returns. It fetches page by page, so that listing a large
// cluster needs little memory. T is the item type of the list L, such as *corev1.Pod.
func ForEachListed[T any, L runtime.Object](ctx context.Context, list func(context.Context, metav1.ListOptions) (L, error), o metav1.ListOptions, visit func(T)) error {
	o.Limit = cmp.Or(o.Limit, ListPageSize)
	_, err := bounded.List(ctx, list, o, func(item T) bool {
		visit(item)
		return true
	})
	return err
}
