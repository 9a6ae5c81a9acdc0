//go:build e2e

package e2e

import (
	"fmt"
	"net"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// Kubernetes' conformance tests (make conformance) ask the same, and more.
func TestPodsOfBothNetworksReachNamesServicesAndPortsOfAllNodes(t *testing.T) {
	s := begin(t, "whole", "pods of both networks are on each node, and each asks for everything")
	pool := s.poolWith("p", v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: []string{"10.6.13.224-10.6.13.231"}, Gateway: "10.6.0.1"})
	s.deployment("lan", 3, template("lan", pool, spread, probed, hostPort(30781)))
	s.deployment("default", 3, template("default", "", noAnnotations, spread, probed, hostPort(30782)))
	pods := append(s.ready("lan", 3), s.ready("default", 3)...)

	nodes := s.nodes()
	var urls []string
	for _, app := range []string{"lan", "default"} {
		_, port := s.service(app, corev1.ServiceTypeNodePort, corev1.ServiceExternalTrafficPolicyCluster, map[string]string{"app": app})
		urls = append(urls, "http://"+app, "http://"+app+"."+s.namespace+".svc.cluster.local")
		for _, node := range nodes {
			urls = append(urls, "http://"+net.JoinHostPort(internalIP(&node), fmt.Sprint(port)))
		}
	}
	for _, node := range nodes {
		urls = append(urls, "http://"+internalIP(&node)+":30781", "http://"+internalIP(&node)+":30782")
	}
	for _, pod := range pods {
		urls = append(urls, "http://"+pod.Status.PodIP)
	}
	// kube-proxy may take some seconds to learn of the services.
	ask := fmt.Sprintf(`for url in %s; do
  curl --silent --output /dev/null --max-time 5 --retry 3 --retry-all-errors --retry-delay 1 $url || echo $url
done`, strings.Join(urls, " "))
	for _, pod := range pods {
		if lost := strings.Fields(s.inPod(&pod, "sh", "-c", ask)); len(lost) > 0 {
			t.Errorf("%s, on %s, does not reach %s", pod.Name, pod.Spec.NodeName, strings.Join(lost, ", "))
		}
	}
	t.Logf("%d pods reach %d addresses each", len(pods), len(urls))
}

// hostPort forwards a port of the pod's node to the pod.
func hostPort(port int32) option {
	return func(t *corev1.PodTemplateSpec) {
		t.Spec.Containers[0].Ports = []corev1.ContainerPort{{ContainerPort: 80, HostPort: port}}
	}
}

func internalIP(node *corev1.Node) string {
	for _, a := range node.Status.Addresses {
		if a.Type == corev1.NodeInternalIP {
			return a.Address
		}
	}
	return ""
}
