// Package networkstatus writes Multus' annotation network-status: at once for a pod that waits for it, and through a
// [Backlog] on the node for a pod that does not.
package networkstatus

import (
	"context"
	"encoding/json"
	"fmt"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/retry"
)

// Status is the annotation's value for one pod.
type Status struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// UID keeps the status from a later pod of the same name. It is empty for a static pod, whose mirror has a UID
	// that the runtime does not know.
	UID   types.UID `json:"uid,omitempty"`
	Value string    `json:"value"`
}

// Write sets the annotation with one request to the client of the core API group.
func (s Status) Write(ctx context.Context, core rest.Interface) error {
	patch, err := json.Marshal(map[string]any{"metadata": metav1.ObjectMeta{
		UID: s.UID, Annotations: map[string]string{nadv1.NetworkStatusAnnot: s.Value},
	}})
	if err != nil {
		return err
	}
	err = s.ofPod(core.Patch(types.MergePatchType)).SubResource("status").Body(patch).Do(ctx).Error()
	if !apierrors.IsForbidden(err) {
		return err
	}
	// A rollback takes the right to patch away before it replaces the plugin.
	return retry.RetryOnConflict(retry.DefaultRetry, func() error { return s.update(ctx, core) })
}

func (s Status) update(ctx context.Context, core rest.Interface) error {
	var pod corev1.Pod
	if err := s.ofPod(core.Get()).Do(ctx).Into(&pod); err != nil {
		return err
	}
	if s.UID != "" && pod.UID != s.UID {
		return apierrors.NewResourceExpired(fmt.Sprintf("pod %s/%s has been replaced", s.Namespace, s.Name))
	}
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, nadv1.NetworkStatusAnnot, s.Value)
	return s.ofPod(core.Put()).SubResource("status").Body(&pod).Do(ctx).Error()
}

func (s Status) ofPod(r *rest.Request) *rest.Request {
	return r.Namespace(s.Namespace).Resource("pods").Name(s.Name)
}

// isPodGone reports whether an error of Write means that the pod was deleted or replaced. The API server calls a patch
// with another UID invalid.
func isPodGone(err error) bool {
	return apierrors.IsNotFound(err) || apierrors.IsInvalid(err) || apierrors.IsResourceExpired(err)
}
