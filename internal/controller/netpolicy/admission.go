package netpolicy

import (
	"context"
	"encoding/json"
	"fmt"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	admissionv1 "k8s.io/api/admission/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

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
	var policy networkingv1.NetworkPolicy
	if err := json.Unmarshal(request.Object.Raw, &policy); err != nil {
		return nil, fmt.Errorf("read the NetworkPolicy: %w", err)
	}
	policy.Namespace = request.Namespace
	selector, err := metav1.LabelSelectorAsSelector(&policy.Spec.PodSelector)
	if err != nil {
		return nil, fmt.Errorf("read the podSelector: %w", err)
	}
	selected, err := w.Kube.Pods(policy.Namespace).List(ctx, metav1.ListOptions{
		LabelSelector: selector.String(), FieldSelector: livePodSelector, Limit: kube.ListPageSize,
	})
	if err != nil {
		return nil, fmt.Errorf("list the pods that the NetworkPolicy selects: %w", err)
	}
	networks := classifier{Settings: w.Settings, readDefinition: func(ctx context.Context, key string) (*nadv1.NetworkAttachmentDefinition, error) {
		return fetchDefinition(ctx, w.Kube, key)
	}}
	pods := make([]exposedPod, len(selected.Items))
	for i := range pods {
		pods[i].pod = decodePod(&selected.Items[i], w.Settings.ClusterNetwork)
		if pods[i].underlay, err = networks.listUnderlayInterfaces(ctx, pods[i].pod); err != nil {
			return nil, err
		}
	}
	return findGaps(&policy, pods).describe(&policy), nil
}
