package audit

import (
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// Network holds the pools of the enabled IP versions that a NetworkAttachmentDefinition names.
type Network struct {
	// Name is "namespace/name".
	Name       string
	IPv4, IPv6 []string
}

func checkPoolsOfNetworksExist(v *indexedSnapshot, report reportViolationFunc) {
	staying := forecast.PoolsByName{}
	for _, pool := range v.Pools {
		if pool.Stored.DeletionTimestamp == nil {
			staying[pool.Name] = pool.Stored
		}
	}
	for _, n := range v.Networks {
		for _, name := range slices.Concat(selection.MissingPools(staying, 4, n.IPv4), selection.MissingPools(staying, 6, n.IPv6)) {
			report("network %s names pool %s, which does not exist or is being deleted", n.Name, bounded.Name(name))
		}
	}
}

// installsMultus reports whether a pod seems to be that of Holdfast's DaemonSet for Multus, or of another one.
func installsMultus(pod *corev1.Pod) bool {
	isNamed := pod.Labels["app.kubernetes.io/component"] == "multus" || IsMultus("", &pod.Spec)
	return isNamed && pod.Spec.HostNetwork
}

// IsMultus reports whether a DaemonSet's name or one of its images ends in "multus", apart from suffixes such as -cni.
// Programs that only work with Multus, such as multus-networkpolicy, do not count. The chart has the same rule.
func IsMultus(name string, spec *corev1.PodSpec) bool {
	names := []string{name}
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		repository, _, _ := strings.Cut(c.Image[strings.LastIndexByte(c.Image, '/')+1:], "@")
		repository, _, _ = strings.Cut(repository, ":")
		names = append(names, repository)
	}
	return slices.ContainsFunc(names, func(name string) bool {
		words := slices.DeleteFunc(strings.Split(name, "-"), func(word string) bool {
			return slices.Contains([]string{"cni", "ds", "thin", "thick", "daemon", "amd64", "arm64"}, word) || strings.HasPrefix(word, "rhel")
		})
		return len(words) > 0 && words[len(words)-1] == "multus"
	})
}

// checkPodsSurviveRestartOfCRIO reports the pods on CRI-O's nodes that have started before Multus. When CRI-O starts, it
// deletes the attachments of all networks but the node's first, even those of running pods. Multus sets the network
// status on each pod that it starts. For a pod that names no network, Multus' pod sets it, usually at once.
func checkPodsSurviveRestartOfCRIO(v *indexedSnapshot, report reportViolationFunc) {
	hasCRIO, hasMultus, statusesAreLate := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, n := range v.Nodes {
		hasCRIO[n.Name] = strings.HasPrefix(n.Status.NodeInfo.ContainerRuntimeVersion, "cri-o://")
	}
	isNotReady := func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionFalse
	}
	for _, p := range v.Pods {
		if showsMultus := installsMultus(p.Pod) || p.Annotations[nadv1.NetworkStatusAnnot] != ""; showsMultus && isRunning(p) {
			hasMultus[p.Spec.NodeName] = true
		}
		if installsMultus(p.Pod) && slices.ContainsFunc(p.Status.Conditions, isNotReady) {
			statusesAreLate[p.Spec.NodeName] = true
		}
	}
	for name, p := range v.Pods {
		node := p.Spec.NodeName
		if hasCRIO[node] && hasMultus[node] && !statusesAreLate[node] && isRunning(p) && !p.Spec.HostNetwork && p.Annotations[nadv1.NetworkStatusAnnot] == "" {
			report("pod %s on node %s has started without Multus, so a restart of CRI-O would remove its eth0", name, node)
		}
	}
}
