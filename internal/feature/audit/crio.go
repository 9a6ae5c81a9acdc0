package audit

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// networkStatusAnnotation is set by Multus on each pod that it starts. For a pod that names no network, Multus' pod sets
// it, usually at once.
const networkStatusAnnotation = "k8s.v1.cni.cncf.io/network-status"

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
// deletes the attachments of all networks but the node's first, even those of running pods.
func checkPodsSurviveRestartOfCRIO(v *indexedSnapshot, report reportViolationFunc) {
	hasCRIO, hasMultus, statusesAreLate := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, n := range v.Nodes {
		hasCRIO[n.Name] = strings.HasPrefix(n.Status.NodeInfo.ContainerRuntimeVersion, "cri-o://")
	}
	isNotReady := func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionFalse
	}
	for _, p := range v.Pods {
		if showsMultus := installsMultus(p.Pod) || p.Annotations[networkStatusAnnotation] != ""; showsMultus && isRunning(p) {
			hasMultus[p.Spec.NodeName] = true
		}
		if installsMultus(p.Pod) && slices.ContainsFunc(p.Status.Conditions, isNotReady) {
			statusesAreLate[p.Spec.NodeName] = true
		}
	}
	for name, p := range v.Pods {
		node := p.Spec.NodeName
		if hasCRIO[node] && hasMultus[node] && !statusesAreLate[node] && isRunning(p) && !p.Spec.HostNetwork && p.Annotations[networkStatusAnnotation] == "" {
			report("pod %s on node %s has started without Multus, so a restart of CRI-O would remove its eth0", name, node)
		}
	}
}
