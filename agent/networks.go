package agent

import (
	"context"
	"maps"
	"slices"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/network/readahead"
)

func newNetworkReader(clients *kube.Clients) *readahead.Reader {
	return readahead.NewReader(func(ctx context.Context, namespace, name string) (*nadv1.NetworkAttachmentDefinition, error) {
		return clients.Networks(namespace).Get(metrics.WithRequestCause(ctx, "prepare"), name, metav1.GetOptions{})
	})
}

// mostNetworksAhead limits the networks that the agent keeps for one pod, because a tenant may name hundreds.
const mostNetworksAhead = 6

// readNetworksAhead has the networks read that Multus needs for a pod. was is the previous pod of that name, or nil.
func (a *Agent) readNetworksAhead(was, pod *corev1.Pod) {
	if was != nil && was.UID != pod.UID { // The watch has missed a deletion.
		a.networks.Forget(identity.RuntimePodUID(was))
	}
	if !a.options.ReadsNetworksAhead || pod.Spec.HostNetwork || !cluster.WouldRecreateSandbox(pod) {
		return
	}
	a.networks.Expect(identity.RuntimePodUID(pod), pod.Status.PodIP == "", networksAhead(pod, a.config.ClusterNetwork)...)
}

// networksAhead returns the first networks of a pod. Multus loads the cluster's default network also for a pod that
// names another one for eth0.
func networksAhead(pod *corev1.Pod, clusterNetwork string) (networks []string) {
	named := selection.NamedNetworks(pod, clusterNetwork)
	for _, name := range slices.Concat([]string{clusterNetwork, named[cluster.FirstInterface]}, slices.Sorted(maps.Values(named))) {
		if name != "" && len(networks) < mostNetworksAhead && !slices.Contains(networks, name) {
			networks = append(networks, name)
		}
	}
	return networks
}
