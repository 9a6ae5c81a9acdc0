package audit

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// networkStatusAnnotation is set by Multus on each pod that it starts.
const networkStatusAnnotation = "k8s.v1.cni.cncf.io/network-status"

// installsMultus reports whether a pod seems to be that of Holdfast's DaemonSet for Multus, or of another one.
func installsMultus(pod *corev1.Pod) bool {
	hasImage := slices.ContainsFunc(pod.Spec.Containers, func(c corev1.Container) bool { return strings.Contains(c.Image, "multus") })
	isNamed := hasImage || pod.Labels["app.kubernetes.io/component"] == "multus"
	return isNamed && pod.Spec.HostNetwork
}

// checkPodsSurviveRestartOfCRIO reports the pods on CRI-O's nodes that have started before Multus. When CRI-O starts, it
// deletes the attachments of all networks but the node's first, even those of running pods.
func checkPodsSurviveRestartOfCRIO(v *indexedSnapshot, report reportViolationFunc) {
	hasCRIO, hasMultus := map[string]bool{}, map[string]bool{}
	for _, n := range v.Nodes {
		hasCRIO[n.Name] = n.Object != nil && strings.HasPrefix(n.Object.Status.NodeInfo.ContainerRuntimeVersion, "cri-o://")
	}
	for _, p := range v.Pods {
		if showsMultus := p.InstallsMultus || p.StartedByMultus; showsMultus && p.Running {
			hasMultus[p.Node] = true
		}
	}
	for _, p := range v.Pods {
		if hasCRIO[p.Node] && hasMultus[p.Node] && p.Running && !p.HostNetwork && !p.StartedByMultus {
			report("pod %s/%s on node %s has started without Multus, so a restart of CRI-O would remove its eth0", p.Namespace, p.Name, p.Node)
		}
	}
}
