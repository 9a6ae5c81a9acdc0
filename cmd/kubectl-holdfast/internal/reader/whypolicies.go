package reader

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/why"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/policy"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// explainPolicies returns the NetworkPolicies that isolate a pod. A user who may not list them learns of none.
func (r *Reader) explainPolicies(ctx context.Context, pod *corev1.Pod, interfaces []why.InterfacePoolChoice) []policy.Explanation {
	var all []*policy.Policy
	_ = kube.ForEachListed(ctx, r.kube.NetworkPolicies(pod.Namespace).List, metav1.ListOptions{}, func(p *networkingv1.NetworkPolicy) {
		all = append(all, policy.Decode(p))
	})
	var networks []string
	for _, i := range interfaces {
		if i.Network != "" && !slices.Contains(networks, i.Network) {
			networks = append(networks, i.Network)
		}
	}
	return policy.NewNamespace(all).Explain(pod.Labels, networks)
}
