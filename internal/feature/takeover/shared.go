package takeover

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// reviewSharedNamespaces reports the namespaces whose networks the values would close to pods that use them.
func reviewSharedNamespaces(c *ClusterSnapshot, values helmValues, found *findings) {
	const value = "multus.sharedNamespaces"
	open := []string{metav1.NamespaceSystem}
	listed, _ := values.at(value).([]any)
	for _, namespace := range listed {
		open = append(open, fmt.Sprint(namespace))
	}
	for _, r := range c.Holdfast {
		open = append(open, r.Namespace)
	}
	if slices.Contains(open, "*") {
		return
	}
	users := map[string]string{}
	for _, pod := range c.Pods {
		for _, network := range selection.NamedNetworks(pod, "") {
			namespace, _, _ := strings.Cut(network, "/")
			isLive := !pod.Spec.HostNetwork && !cluster.HasTerminalPhase(pod)
			if isLive && namespace != pod.Namespace && !slices.Contains(open, namespace) && users[namespace] == "" {
				users[namespace] = pod.Namespace + "/" + pod.Name
			}
		}
	}
	for _, namespace := range slices.Sorted(maps.Keys(users)) {
		found.addf(FindingNeedsAction, "values", value,
			"pod %s uses a network of namespace %s, which would be closed to it from its next start: add %[2]s to this value, and pass the file as --values", users[namespace], namespace)
	}
}
