package netpolicy

import (
	"context"
	"fmt"

	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/policy"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// AdmissionWarner computes the warnings that kubectl prints when a NetworkPolicy is created or updated. Every
// replica of the controller serves the webhook, so an AdmissionWarner uses no cache.
type AdmissionWarner struct {
	Kube     *kube.Clients
	Settings Settings
}

// Warn returns the warnings for the policy in a request. It reads one page of the selected pods and the
// definitions of their networks, and leaves further pods and DRANET's NICs to the event.
func (w AdmissionWarner) Warn(ctx context.Context, request *admissionv1.AdmissionRequest) ([]string, error) {
	var stored networkingv1.NetworkPolicy
	if err := bounded.Object(request.Object.Raw, bounded.ReviewedValues, &stored); err != nil {
		return nil, fmt.Errorf("read the NetworkPolicy: %w", err)
	}
	stored.Namespace = request.Namespace
	decoded := policy.Decode(&stored)
	var pods []exposedPod
	selected := metav1.ListOptions{LabelSelector: decoded.Selector.String(), FieldSelector: policy.LivePods, Limit: kube.ListPageSize}
	read := 0
	_, err := bounded.List(ctx, w.Kube.Pods(decoded.Namespace).List, selected, func(p *corev1.Pod) bool {
		pods, read = append(pods, exposedPod{pod: decodePod(p, w.Settings.ClusterNetwork)}), read+p.Size()
		return len(pods) < kube.ListPageSize && read < bounded.PageBytes
	})
	if err != nil {
		return nil, fmt.Errorf("list the pods that the NetworkPolicy selects: %w", err)
	}
	networks := classifier{Settings: w.Settings, kube: w.Kube, fetched: map[string]network{}}
	for i := range pods {
		if pods[i].underlay, err = networks.listUnderlayInterfaces(ctx, pods[i].pod); err != nil {
			return nil, err
		}
	}
	return w.Settings.warn(decoded, findGaps(decoded, pods)).lines, nil
}
