package dns

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

type podInterface struct {
	pod    corev1.ObjectReference
	ifname string
}

// sampleBehindClusterIP returns the first published interface of a Service with a ClusterIP, or the zero value. The
// pods of a Service usually share their network.
func (p publication) sampleBehindClusterIP(members []member) podInterface {
	if p.service.Spec.ClusterIP == corev1.ClusterIPNone {
		return podInterface{}
	}
	for _, m := range members {
		selected := p.selectAddresses(m.addresses)
		for _, a := range m.addresses {
			if p.hasFamilyOf(a.addr) && slices.Contains(selected, a.addr) {
				return podInterface{*kube.PodReference(p.service.Namespace, m.podName(), m.podUID()), a.ifname}
			}
		}
	}
	return podInterface{}
}

// findUnreachableInterface returns a problem if a pod's own node cannot reach an interface, because the kernel keeps
// macvlan and ipvlan apart from their master. Services that publish the same pod share the reads.
func (r *reconciler) findUnreachableInterface(ctx context.Context, sample podInterface) (problems []problem, err error) {
	if sample == (podInterface{}) {
		return nil, nil
	}
	if known, ok := r.recentInterfaces.Get(sample); ok {
		return known.([]problem), nil
	}
	network, config, err := r.fetchNetworkOf(ctx, sample)
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err) { // The chart may give no right to networks.
		return nil, fmt.Errorf("read the network of pod %s/%s: %w", sample.pod.Namespace, sample.pod.Name, err)
	}
	if isCutOffFromNode(config) {
		message := fmt.Sprintf("the ClusterIP fails for clients on a published pod's own node, because network %s has macvlan or ipvlan without the coordinator: "+
			"add the plugin coordinator to the network and recreate the pods, or use a Service with spec.clusterIP None", network)
		problems = []problem{{"ClusterIPUnreachable", message, briefDelay}}
	}
	r.recentInterfaces.Add(sample, problems, recentPodLifetime)
	return problems, nil
}

// fetchNetworkOf returns the name and the CNI configuration of the network that a pod names for an interface.
func (r *reconciler) fetchNetworkOf(ctx context.Context, i podInterface) (network, config string, err error) {
	pod, err := r.Kube.Pods(i.pod.Namespace).Get(ctx, i.pod.Name, metav1.GetOptions{})
	if err != nil {
		return "", "", err
	}
	network = selection.NamedNetworks(pod, "")[i.ifname]
	namespace, name, _ := strings.Cut(network, "/")
	if len(validation.IsDNS1123Label(namespace))+len(validation.IsDNS1123Subdomain(name)) > 0 {
		return "", "", nil
	}
	stored, err := r.Kube.Networks(namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return "", "", err
	}
	return network, stored.Spec.Config, nil
}

// isCutOffFromNode reports whether a CNI configuration has macvlan or ipvlan, and no coordinator that works.
func isCutOffFromNode(config string) bool {
	network, _ := forecast.ParseNetwork("", config) // An invalid network has no plugins.
	return network.HasPlugin("macvlan", "ipvlan") && !network.HasCoordinator()
}
