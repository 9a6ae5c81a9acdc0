package reader

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/inventory"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// ListKeptEndpoints returns the SpiderEndpoints that outlive their pods. An empty namespace means all namespaces.
func (r *Reader) ListKeptEndpoints(ctx context.Context, namespace string) (kept []lease.Endpoint, err error) {
	list, err := r.kinds.Endpoints(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, r.explainAPIError("SpiderEndpoints", err)
	}
	for i := range list.Items {
		if e, err := cluster.FromSpiderEndpoint(&list.Items[i]); err == nil && e.Sticky {
			kept = append(kept, e)
		}
	}
	return kept, nil
}

// NamespaceKeepingAddress returns the namespace of the pod name or virtual machine that an address is pinned to.
func (r *Reader) NamespaceKeepingAddress(ctx context.Context, addr netip.Addr) (string, error) {
	b, err := r.api.Block(ctx, lease.Name(lease.BlockOf(addr)))
	if cluster.IgnoreNotFound(err) != nil {
		return "", r.explainAPIError("IPBlocks", err)
	}
	if pin, ok := b.PinAt(addr); ok && pin.Holder().OutlivesPod() {
		return pin.Identity.Namespace, nil
	}
	return "", fmt.Errorf("no pod keeps %[1]s beyond its own end: kubectl holdfast show %[1]s says who has it", addr)
}

// FindCurrentAndNextPod returns the pod of a SpiderEndpoint, and a model of its successor. Either may be nil. The
// successor of a StatefulSet's pod has the annotations of the template.
func (r *Reader) FindCurrentAndNextPod(ctx context.Context, e *lease.Endpoint) (current, next *corev1.Pod, err error) {
	o := metav1.ListOptions{FieldSelector: "metadata.name=" + e.Pod}
	if identity.IsMachineEndpoint(e) {
		o.FieldSelector = "spec.nodeName=" + e.Node
	}
	pods, err := r.kube.Pods(e.Namespace).List(ctx, o)
	if err != nil {
		return nil, nil, r.explainAPIError("pods", err)
	}
	for i := range pods.Items {
		if p := &pods.Items[i]; p.Name == e.Pod || string(p.UID) == e.PodUID {
			current, next = p, p.DeepCopy()
			next.Spec.NodeName, next.Status = "", corev1.PodStatus{}
		}
	}
	name, _, ok := identity.SplitStatefulSetPodName(e.Pod)
	if !ok || e.OwnerKind != "StatefulSet" || e.EndsWith != (lease.Reference{}) {
		return current, next, nil
	}
	set, err := r.kube.StatefulSets(e.Namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return current, next, nil
	} else if err != nil {
		return nil, nil, r.explainAPIError("StatefulSet "+name, err)
	}
	annotations := map[string]string{}
	if current != nil { // A webhook may have added networks to the pod.
		maps.Copy(annotations, current.Annotations)
		for _, key := range []string{selection.PoolAnnotation, selection.PoolListAnnotation, selection.AddressesAnnotation} {
			delete(annotations, key)
		}
	}
	maps.Copy(annotations, set.Spec.Template.Annotations)
	return current, &corev1.Pod{Spec: set.Spec.Template.Spec, ObjectMeta: metav1.ObjectMeta{
		Namespace: e.Namespace, Name: e.Pod, Labels: set.Spec.Template.Labels, Annotations: annotations,
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: name, Controller: new(true)}},
	}}, nil
}

// CountObtainableAddresses returns how many addresses of a pool are free, or held by a node.
func (r *Reader) CountObtainableAddresses(ctx context.Context, name string) (count int64, err error) {
	found, pool, err := r.RecordsOfPool(ctx, name, false)
	if err != nil {
		return 0, err
	}
	for _, use := range found.UsageOfPool(pool, 0).Uses {
		if use.State == inventory.Free || use.State == inventory.HeldByNode {
			count += use.Count
		}
	}
	return count, nil
}

// PatchPoolAnnotations sets annotations of a pool. A nil value removes its annotation.
func (r *Reader) PatchPoolAnnotations(ctx context.Context, pool string, annotations map[string]*string, dryRun bool) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": annotations}})
	if err != nil {
		return err
	}
	o := metav1.PatchOptions{}
	if dryRun {
		o.DryRun = []string{metav1.DryRunAll}
	}
	if _, err := r.kinds.IPPools().Patch(ctx, pool, types.MergePatchType, patch, o); err != nil {
		return fmt.Errorf("requests are annotations of pool %s, which cannot be changed: %w", pool, err)
	}
	return nil
}
