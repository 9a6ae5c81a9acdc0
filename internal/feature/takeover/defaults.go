package takeover

import (
	"fmt"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/controller/multus"
)

// This file finds what differs although no object and no value says so. `helm get values` prints only the values that
// somebody has set, and the defaults of the two charts differ.

// reviewChartDefaults reports the behaviour that differs in this cluster, unless the values file decides on it.
func reviewChartDefaults(c *ClusterSnapshot, values helmValues, found *findings) {
	differs := func(applies bool, path, message string) {
		if applies && values.at(path) == nil {
			found.add(FindingWorksDifferently, "values", path, message)
		}
	}
	hasPods := len(c.Pods) > 0
	hasSets := slices.ContainsFunc(c.Templates, func(t ObjectAnnotations) bool { return strings.HasPrefix(t.Object, "StatefulSet ") })
	mayKeep := hasPods || hasSets
	differs(mayKeep && values.at("ipam.enableStatefulSet") != false, "ipam.statefulSetPoolChange",
		"a StatefulSet's pod keeps its address after you name another pool for it. Use kubectl holdfast renumber then, or set this value to switch, as Spiderpool does")
	differs(hasPods, "ipam.gc.statelessPod.zombieOnNotReadyNode",
		"the pods of a node that does not answer keep their addresses, and no value changes that. When you are sure that it is off, delete its Node or taint it with "+corev1.TaintNodeOutOfService)
	differs(hasPods, "ipam.gc.statelessPod.zombieOnReadyNode", "a pod that has ended keeps its address as long as its sandbox exists")
	differs(hasPods, "ipam.coolDown", "a released address goes to another pod only after a cool-down of some seconds, for which a pod of a full pool waits")
	differs(hasPods, "ipam.enableLinkDetection", "no pod starts on an interface of the node that is down or has no carrier. Set it to false if pods have to start without their network")
	differs(hasPods, "spiderpoolAgent.tuneSysctlConfig", "Spiderpool's sysctls are gone after a node's next boot. Set it to true to keep large neighbour tables, and no strict rp_filter")
	isForSomeNodes := func(p *v2beta1.SpiderIPPool) bool { return p.Spec.NodeAffinity != nil || len(p.Spec.NodeName) > 0 }
	differs(slices.ContainsFunc(c.Pools, isForSomeNodes), "spiderpoolController.podNodeAffinity.enabled",
		"new pods of a pool for some nodes get a node affinity, and one that waits on a wrong node is deleted, so that its owner replaces it. Set it to false to schedule them as before")
	hasMetrics := values.at("spiderpoolAgent.prometheus.enabled") == true || values.at("spiderpoolController.prometheus.enabled") == true
	differs(hasMetrics, "spiderpoolAgent.prometheus.prometheusRule.spiderpoolNames", "the metrics have other names. Set it to true if dashboards or alerts use Spiderpool's")

	used := map[string]bool{}
	for _, n := range c.Networks {
		for _, plugin := range renderedPlugins(n) {
			used[plugin] = true
		}
	}
	for _, plugin := range [][2]string{{"sriov", "Sriov"}, {"ib-sriov", "ibSriov"}, {"ipoib", "Ipoib"}, {"ovs", "Ovs"}, {"rdma", "Rdma"}} {
		differs(used[plugin[0]], "plugins.install"+plugin[1]+"CNI", fmt.Sprintf("a network uses the plugin %s, which Holdfast's chart does not install: install it on each new node", plugin[0]))
	}
	trusted, _, _ := unstructured.NestedStringSlice(values, "multus", "pluginNamespaces") // The chart refuses another type.
	for _, n := range c.Networks {
		if err := multus.CheckNamespaceMayChangeNodes(n, strings.Join(trusted, ",")); err != nil {
			found.add(FindingUnsupported, describeObject("SpiderMultusConfig", n), "spec", "Holdfast deletes its NetworkAttachmentDefinition: "+err.Error())
		}
	}
	reviewHostPorts(c, found)
}

// reviewHostPorts reports the pods with a hostPort whose eth0 is in a network with the coordinator. Only Holdfast's
// coordinator opens such ports.
func reviewHostPorts(c *ClusterSnapshot, found *findings) {
	hasCoordinator := map[string]bool{}
	for _, n := range c.Networks {
		plugins := renderedPlugins(n)
		isRendered := n.Spec.CustomCNI == "" && !slices.Contains(plugins, "portmap")
		hasCoordinator[n.Namespace+"/"+n.DefinitionName()] = isRendered && slices.Contains(plugins, "coordinator")
	}
	hasHostPort := func(c corev1.Container) bool {
		return slices.ContainsFunc(c.Ports, func(p corev1.ContainerPort) bool { return p.HostPort != 0 })
	}
	for _, pod := range c.Pods {
		if pod.Spec.HostNetwork || !slices.ContainsFunc(pod.Spec.Containers, hasHostPort) {
			continue
		}
		var networks []nadv1.NetworkStatus
		_ = bounded.JSON(pod.Annotations[nadv1.NetworkStatusAnnot], &networks) // A pod without it has no network of Multus.
		if slices.ContainsFunc(networks, func(n nadv1.NetworkStatus) bool { return n.Default && hasCoordinator[n.Name] }) {
			found.add(FindingWorksDifferently, describeObject("Pod", pod), "hostPort", "it has no effect so far, and the pod's successor opens that port on its node")
		}
	}
}
