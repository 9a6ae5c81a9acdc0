//go:build e2e

package neighbours

import (
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// lan is a macvlan network with a pool, as the README has it.
const lan = `
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata: {name: lan}
spec: {subnet: 10.6.0.0/16, gateway: 10.6.0.1, ips: [10.6.40.1-10.6.40.100]}
---
apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderMultusConfig
metadata: {name: lan, namespace: kube-system}
spec:
  cniType: macvlan
  macvlan: {master: [ens192], ippools: {ipv4: [lan]}}
`

// A podKind is a way to attach a pod.
type podKind struct{ name, annotation string }

func podKinds() []podKind {
	return []podKind{
		{"plain", "network: cluster"},
		{"eth0-on-lan", "v1.multus-cni.io/default-network: kube-system/lan"},
		{"net1-on-lan", "k8s.v1.cni.cncf.io/networks: kube-system/lan"},
	}
}

// statefulSet returns a StatefulSet with one nginx on a node. The pod has the labels app=name and
// group=group, and is ready only if its kubelet reaches it.
func statefulSet(name, group, node, annotations string) string {
	return fmt.Sprintf(`
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: %[1]s, labels: {group: %[2]s}}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata:
      labels: {app: %[1]s, group: %[2]s}
      annotations: {%[4]s}
    spec:
      nodeSelector: {kubernetes.io/hostname: %[3]s}
      terminationGracePeriodSeconds: 1
      containers:
        - {name: nginx, image: nginx, imagePullPolicy: Never, readinessProbe: {httpGet: {port: 80}, periodSeconds: 2, timeoutSeconds: 5}}
`, name, group, node, annotations)
}

// removeGroup deletes the StatefulSets of a group, and waits until their pods are gone.
func (s *site) removeGroup(group string) {
	s.Helper()
	s.kubectl("delete", "statefulsets", "--selector=group="+group)
	s.awaitPods("group="+group, 0)
}

// addresses returns the addresses of a pod's interfaces in the order of Multus' network status.
func (s *site) addresses(pod corev1.Pod) []string {
	s.Helper()
	var networks []struct{ IPs []string }
	if err := json.Unmarshal([]byte(pod.Annotations["k8s.v1.cni.cncf.io/network-status"]), &networks); err != nil {
		s.Fatalf("pod %s has no network status, so it has not passed Multus: %v", pod.Name, err)
	}
	var all []string
	for _, network := range networks {
		all = append(all, network.IPs...)
	}
	return all
}

// restartKeepsAddresses deletes pods, and checks that their successors have the same last address, which is
// the address on the LAN.
func (s *site) restartKeepsAddresses(selector string, n int) {
	s.Helper()
	before := s.awaitPods(selector, n)
	s.kubectl("delete", "pods", "--selector", selector, "--wait=false")
	for i, pod := range s.awaitPods(selector, n, before...) {
		was, is := s.addresses(before[i]), s.addresses(pod)
		if !slices.Equal(was[len(was)-1:], is[len(is)-1:]) {
			s.Errorf("%s had %v, and has %v", pod.Name, was, is)
		}
		s.Logf("%s had %v, and has %v", pod.Name, was, is)
	}
}

// runDemo plays statefulset.md, and removes its pods.
func (s *site) runDemo() {
	s.run("go", "run", "./e2e/demo", "-installed")
	s.checkRecords()
	s.kubectl("delete", "statefulset", "test-sts")
	s.awaitPods("app=test-sts", 0)
}
