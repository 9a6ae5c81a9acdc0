package kube

import (
	"context"
	"encoding/json"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Patcher is a typed client that can patch objects of type T.
type Patcher[T any] interface {
	Patch(ctx context.Context, name string, pt types.PatchType, data []byte, o metav1.PatchOptions, subresources ...string) (T, error)
}

// PatchField merges a value into one field of an object, such as metadata.finalizers or spec.taints. The API
// server answers with a conflict if the object has changed since it was read.
func PatchField[T any](ctx context.Context, client Patcher[T], object metav1.Object, field string, value any) (changed T, err error) {
	section, name, _ := strings.Cut(field, ".")
	patch := map[string]map[string]any{"metadata": {}}
	patch[section] = map[string]any{name: value}
	patch["metadata"]["resourceVersion"] = object.GetResourceVersion()
	body, err := json.Marshal(patch)
	if err != nil {
		return changed, err
	}
	return client.Patch(ctx, object.GetName(), types.MergePatchType, body, metav1.PatchOptions{})
}
